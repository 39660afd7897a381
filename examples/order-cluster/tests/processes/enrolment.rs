//! Tests join tokens by the command line, with real processes.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use catga::enrolment::{Base64, JoinRequest, JoinToken};
use catga_cli::certificates::{CA, CA_KEY};
use catga_cli::client::{Call, Client};
use catga_crash_test::harness::{files_below, voters};
use catga_fleet::{Server, ServerOptions, Servers, free_port};
use order_cluster::service::CLUSTER;

use crate::operator::{order, run, run_at, wait_until};
use crate::program::PROGRAM;

/// A cluster with TLS. All nodes but the third have the key of the CA.
struct Cluster {
    dir: tempfile::TempDir,
    servers: Servers,
}

impl Cluster {
    async fn start() -> Self {
        let dir = tempfile::tempdir().expect("a directory");
        let tls = dir.path().join("tls");
        let no_key = dir.path().join("tls-without-key");
        run(&["certificates", text(&tls), "--keep-ca-key"], &[]).expect("certificates");
        assert_eq!(mode(&tls.join(CA_KEY)), 0o600);
        fs::create_dir(&no_key).expect("a directory");
        for file in [CA, "node3.pem", "node3.key"] {
            fs::copy(tls.join(file), no_key.join(file)).expect("copied");
        }
        let options = ServerOptions::cluster(PROGRAM, dir.path()).into_iter().enumerate();
        let options = options.map(|(number, options)| {
            options.tls(if number == 2 { &no_key } else { &tls }).variable("RUST_LOG", LOG_FILTER)
        });
        let servers = Servers::start(options.collect()).await.expect("the node starts");
        Self { dir, servers }
    }

    fn path(&self, file: &str) -> PathBuf {
        self.dir.path().join(file)
    }

    fn url(&self, number: usize) -> String {
        format!("http://{}", self.servers.all()[number].address())
    }

    /// Creates a token at the first node, as an operator.
    fn token(&self, words: &[&str]) -> Result<String, String> {
        let ca = self.path("tls").join(CA);
        let words = [&["--ca", text(&ca)], words].concat();
        run_at(&self.servers.all()[0], &["token", "create"], &words)
    }

    /// Requests a certificate for node4 with a new key over HTTP. Returns the status and code of the error.
    async fn request_rejected(&self, at: usize, token: &str) -> (u16, String) {
        let token = JoinToken::parse(token).expect("a token");
        let request = token.request(CLUSTER, "node4").expect("a request");
        let call = Call::post(JoinRequest::PATH, request.command());
        let mut client = Client::new(vec![self.servers.all()[at].address()]);
        let answer = client.send(&call).await.expect("a response");
        let problem: serde_json::Value = answer.json().expect("problem details");
        (answer.status.as_u16(), problem["code"].as_str().expect("a code").to_owned())
    }

    /// Runs `enroll` for the node `name` against one of the nodes.
    fn enroll(&self, token: &str, at: usize, name: &str, into: &str) -> Result<String, String> {
        let at = self.url(at);
        let into = self.path(into);
        let words = ["enroll", "--at", &at, "--name", name, "--into", text(&into)];
        run(&words, &[("JOIN_TOKEN", token)])
    }
}

/// Logs everything of the program itself, to check that no secret is logged.
const LOG_FILTER: &str = "debug,openraft=warn";

fn text(path: &Path) -> &str {
    path.to_str().expect("UTF-8")
}

fn mode(path: &Path) -> u32 {
    fs::metadata(path).expect("the file exists").permissions().mode() & 0o777
}

fn holds(mut content: &[u8], what: &[u8]) -> bool {
    // Most of a log segment is zeros.
    while content.ends_with(&[0; 4096]) {
        content = &content[..content.len() - 2048];
    }
    content.windows(what.len()).any(|part| part == what)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_token_admits_one_node_and_is_stored_nowhere() {
    let mut cluster = Cluster::start().await;
    order(&cluster.servers.all()[0], "a-1").await;
    let made = cluster.token(&["--name", "node4", "--ttl", "30m"]).expect("a token");
    let token = made.trim();
    assert_eq!(made, format!("{token}\n"), "nothing else is written");

    // A node without the key of the CA rejects the request, and does not use the token.
    let problem = cluster.request_rejected(2, token).await;
    assert_eq!(problem, (503, "catga.certificate.no-authority".to_owned()));
    let why = cluster.enroll(token, 2, "node4", "joined").expect_err("the node cannot sign");
    assert!(why.contains("CLUSTER_TLS_CA_KEY is not set"), "{why}");
    let why = cluster.enroll(token, 1, "node5", "joined").expect_err("the token is for node4");
    assert!(why.contains("for the node `node4`"), "{why}");
    let key = fs::read(cluster.path("joined/node4.key")).expect("the key is kept");
    let output = cluster.enroll(token, 1, "node4", "joined").expect("a certificate");
    assert!(output.contains("CLUSTER_TLS_CERT") && !output.contains(token), "{output}");
    assert_eq!(fs::read(cluster.path("joined/node4.key")).expect("the file exists"), key);
    assert_eq!(mode(&cluster.path("joined/node4.key")), 0o600);
    let again = cluster.enroll(token, 1, "node4", "joined").expect_err("the file exists");
    assert!(again.contains("exists already"), "{again}");

    // Another key is rejected. The same key succeeds again, in case the answer was lost.
    let problem = cluster.request_rejected(0, token).await;
    assert_eq!(problem, (403, "catga.join-token.used".to_owned()));
    let stolen = cluster.enroll(token, 0, "node4", "stolen").expect_err("the token was used");
    assert!(stolen.contains("was used"), "{stolen}");
    assert!(!cluster.path("stolen/node4.pem").exists());
    for file in ["node4.pem", CA] {
        fs::remove_file(cluster.path("joined").join(file)).expect("removed");
    }
    cluster.enroll(token, 0, "node4", "joined").expect("the same certificate");

    let options = ServerOptions::new(PROGRAM, cluster.path("node4")).node("node4").join();
    let options = options.tls(cluster.path("joined")).variable("RUST_LOG", LOG_FILTER);
    let mut joined = Server::member(options, free_port(1), cluster.servers.addresses());
    joined.spawn().expect("the node starts");
    joined.wait_until_ready().await.expect("the node joins");
    let first = &cluster.servers.all()[0];
    run_at(first, &["members"], &["promote", "node4"]).expect("the node is promoted");
    wait_until(&joined, "four vote", |status| voters(status) == 4).await;
    order(&joined, "a-2").await;

    // node4 is a member now, so it needs a token that renews.
    let why = cluster.token(&["--name", "node4"]).expect_err("the member exists");
    assert!(why.contains("is a member already"), "{why}");
    let renewal = cluster.token(&["--name", "node4", "--renews"]).expect("a token");
    let renewed = cluster.path("renewed");
    let file = cluster.path("renewal");
    fs::write(&file, &renewal).expect("written");
    let first = cluster.url(0);
    let words = ["enroll", "--at", &first, "--name", "node4", "--into", text(&renewed)];
    let by_file = [&words[..], &["--token-file", text(&file)]].concat();
    let output = run(&by_file, &[]).expect("a renewed certificate");
    assert!(output.contains("replace its files"), "{output}");
    fs::remove_file(file).expect("removed");
    let by_argument = [&words[..], &[renewal.trim()]].concat();
    let again = run(&by_argument, &[]).expect_err("the file exists");
    assert!(again.contains("exists already"), "{again}");
    let none = run(&words, &[]).expect_err("no token");
    assert!(none.contains("JOIN_TOKEN") && none.contains("--token-file"), "{none}");

    joined.stop().await.expect("the node stops");
    cluster.servers.stop().await.expect("the nodes stop");
    expect_token_is_not_stored(&cluster, token);
}

/// Checks that no file or log of any node contains the secret of the token. They contain its public key, which shows
/// that the search works.
fn expect_token_is_not_stored(cluster: &Cluster, token: &str) {
    let seed = token.split('.').nth(1).expect("a seed");
    let bytes: Base64<32> = seed.parse().expect("32 bytes");
    let public = JoinToken::parse(token).expect("a token").public_key().to_string();
    let mut known = 0;
    let mut logged = 0;
    for (path, content) in files_below(cluster.dir.path()).expect("readable files") {
        for secret in [token.as_bytes(), seed.as_bytes(), &bytes.0] {
            assert!(!holds(&content, secret), "{}", path.display());
        }
        let is_log = path.extension().is_some_and(|ending| ending == "log");
        let is_known = usize::from(holds(&content, public.as_bytes()));
        *(if is_log { &mut logged } else { &mut known }) += is_known;
    }
    assert!(known >= 4 && logged >= 1, "the public key is in {known} files, and {logged} logs");
}

#[tokio::test(flavor = "multi_thread")]
async fn unauthorized_invalid_and_expired_requests_are_rejected() {
    let cluster = Cluster::start().await;
    let ca = fs::read(cluster.path("tls").join(CA)).expect("a CA");
    let unregistered = JoinToken::make(&ca).expect("a token");
    let creation = unregistered.creation("node4", Duration::from_secs(60));
    let create = Call::post("/cluster/join-tokens", &creation);
    let another = cluster.servers.all()[1].options().dir.join("admin-token");
    let another = fs::read_to_string(another).expect("a token file");
    let bearer = |token: &str| create.clone().header("authorization", format!("Bearer {token}"));
    for call in [create.clone(), bearer("guessed"), bearer(another.trim())] {
        let mut client = Client::new(vec![cluster.servers.all()[0].address()]);
        let answer = client.send(&call).await.expect("a response");
        assert_eq!(answer.status, 401, "{answer:?}");
    }
    let why = cluster
        .enroll(&unregistered.reveal(), 0, "node4", "guessed")
        .expect_err("an unregistered token");
    assert!(why.contains("no such join token"), "{why}");
    for (words, output) in [
        (&["--name", "node4", "--ttl", "8d"][..], "'--ttl <TTL>': it must be between 1s and 7d"),
        (&["--name", "node4", "--ttl", "0s"], "'--ttl <TTL>': it must be between 1s and 7d"),
        (&["--name", "node1"], "is a member already"),
        (&["--name", ""], "'--name <NAME>': it must be the name of a node"),
    ] {
        let why = cluster.token(words).expect_err(output);
        assert!(why.contains(output), "{why}");
    }
    // With the hash of another CA in its token, the new node rejects the answer of the cluster.
    run(&["certificates", text(&cluster.path("others"))], &[]).expect("certificates");
    let other = fs::read(cluster.path("others").join(CA)).expect("a CA");
    let own = unregistered.reveal();
    let other = JoinToken::make(&other).expect("a token").reveal();
    let own = own.rsplit_once('.').expect("three parts").1;
    let swapped = cluster.token(&["--name", "node5"]).expect("a token").trim().to_owned();
    let swapped = swapped.replace(own, other.rsplit_once('.').expect("three parts").1);
    let why = cluster.enroll(&swapped, 0, "node5", "deceived").expect_err("another CA");
    assert!(why.contains("not the one that the token is bound to"), "{why}");
    assert!(!cluster.path("deceived/node5.pem").exists());

    // The same key succeeds until the token expires.
    let short = cluster.token(&["--name", "node6", "--ttl", "1s"]).expect("a token");
    let late = loop {
        match cluster.enroll(short.trim(), 0, "node6", "late") {
            Ok(_) => fs::remove_file(cluster.path("late/node6.pem")).expect("the file exists"),
            Err(why) => break why,
        }
    };
    assert!(late.contains("the join token expired"), "{late}");
}
