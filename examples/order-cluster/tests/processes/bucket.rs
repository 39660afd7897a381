//! Tests backups in a bucket of a real server.

use std::fs;
use std::path::Path;

use catga::admin::Backups;
use catga::{Position, S3};
use catga_fleet::{Server, ServerOptions, Servers};
use catga_servers::Seaweed;

use crate::operator::{order, orders, run, run_at};
use crate::program::{PROGRAM, WAIT, run_to_end};

const URL: &str = "s3://backups/shop";

fn with_bucket(options: ServerOptions, store: &Seaweed) -> ServerOptions {
    let options = options.variable("BACKUP_DIR", URL);
    store
        .variables()
        .into_iter()
        .fold(options, |options, (name, value)| options.variable(name, value))
}

fn borrowed<'a>(variables: &'a [(&'static str, String)]) -> Vec<(&'static str, &'a str)> {
    variables.iter().map(|(name, value)| (*name, value.as_str())).collect()
}

/// Places an order, and returns a backup that has it.
async fn order_until_backed_up(
    server: &Server,
    key: &str,
    store: &Seaweed,
) -> catga::admin::Backup {
    let answer = order(server, key).await;
    let position: Position = answer.position.expect("a header").parse().expect("valid");
    let backups = Backups::from(S3::new(URL).variables(store.variables().into_iter().collect()));
    let mut newest = None;
    WAIT.every_ms(200).blocking_until("a backup has the order", || {
        newest = backups.newest(&(std::sync::Arc::new(catga::host::Disk) as _)).expect("a list");
        newest.as_ref().is_some_and(|backup| backup.position.offset >= position.offset)
    });
    newest.expect("a backup")
}

#[tokio::test(flavor = "multi_thread")]
async fn the_bucket_brings_the_orders_back_after_all_disks_are_lost() {
    let store = Seaweed::start().expect("SeaweedFS");
    let dir = tempfile::tempdir().expect("a directory");
    let options = ServerOptions::cluster(PROGRAM, dir.path()).into_iter();
    let options = options.map(|node| with_bucket(node, &store).variable("BACKUP_EVERY", "1s"));
    let mut servers = Servers::start(options.collect()).await.expect("the nodes start");
    for number in 0..20 {
        order(&servers.all()[number % 3], &format!("a-{number}")).await;
    }
    let wanted = order_until_backed_up(&servers.all()[0], "last", &store).await;
    let before = orders(&servers.all()[0]).await;
    assert_eq!(before.len(), 21);
    order_until_backed_up(&servers.all()[1], "too-late", &store).await;

    servers.kill(&[0, 1, 2]).expect("the nodes are killed");
    for server in servers.all() {
        fs::remove_dir_all(&server.options().dir).expect("removed");
    }
    let variables = store.variables();
    let variables = borrowed(&variables);
    let list = run(&["backups", URL], &variables).expect("a list");
    assert!(list.contains(&wanted.at.to_string()), "{list}");
    for words in [&["verify", URL][..], &["events", "check", URL], &["sagas", "check", URL]] {
        run(words, &variables).expect("no findings");
    }
    let into = servers.all()[0].options().dir.display().to_string();
    let restore = |time: &str| {
        run_to_end(
            &["restore", URL, "--into", &into, "--name", "node1", "--before", time],
            &variables,
        )
    };
    let (code, why) = restore("1 year ago");
    assert!(code == 1 && why.contains("the oldest is of"), "{why}");
    let (code, progress) =
        restore(&catga::Timestamp::from_millis(wanted.at.as_millis() + 1).to_string());
    assert!(code == 0 && progress.contains("(100%)"), "{progress}");
    for server in servers.all_mut() {
        server.spawn().expect("the node starts");
        server.wait_until_ready().await.expect("the node is ready");
        assert_eq!(orders(server).await, before);
    }
    assert!(!Path::new("s3:").exists());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failing_bucket_is_explained_and_harms_nothing() {
    let mut store = Seaweed::start().expect("SeaweedFS");
    let dir = tempfile::tempdir().expect("a directory");
    let options = with_bucket(ServerOptions::new(PROGRAM, dir.path().join("data")), &store);
    let mut server = Server::start(options.clone()).await.expect("the node starts");
    order(&server, "first").await;
    run_at(&server, &["backup"], &[]).expect("a backup");
    server.stop().await.expect("the node stops");
    let variables = store.variables();
    let variables = borrowed(&variables);
    let list = run(&["backups", URL], &variables).expect("a list");

    let proxy = |status| store.answering_conditions_with(status).expect("a port").url();
    for (name, value, expected) in [
        ("AWS_SECRET_ACCESS_KEY", "hunter2".to_owned(), "rejects the credentials"),
        ("BACKUP_DIR", "s3://missing/shop".to_owned(), "`missing` does not exist"),
        ("AWS_ENDPOINT_URL_S3", proxy("501 Not Implemented"), "conditional writes"),
        ("AWS_ENDPOINT_URL_S3", proxy("200 OK"), "conditional writes"),
        ("BACKUP_DIR", "s3://backups".to_owned(), "contains `shop`"),
    ] {
        let data = dir.path().join("data").display().to_string();
        let own = [("DATA_DIR", data.as_str()), ("BACKUP_DIR", URL), (name, value.as_str())];
        let (Ok(checks) | Err(checks)) =
            run(&["doctor", "--nodes", "1"], &[&variables[..], &own[..]].concat());
        assert!(checks.contains(expected), "{checks}");
        let mut server =
            Server::start(options.clone().variable(name, value)).await.expect("it starts");
        order(&server, name).await;
        let why = run_at(&server, &["backup"], &[]).expect_err(expected);
        assert!(why.contains(expected), "{why}");
        server.stop().await.expect("the node stops");
        let shown = why + server.full_log().as_str();
        assert!(!shown.contains("hunter2") && !shown.contains(Seaweed::SECRET), "{shown}");
    }
    assert_eq!(run(&["backups", URL], &variables), Ok(list));

    store.freeze().expect("a signal");
    let mut server =
        Server::start(options.variable("BACKUP_EVERY", "1s")).await.expect("it starts");
    order(&server, "during-the-outage").await;
    server.stop().await.expect("the node stops");
    let log = server.log_since_start();
    assert!(!log.contains("no response within"), "the node has waited for a timeout: {log}");
    store.thaw().expect("a signal");
    run(&["verify", URL], &variables).expect("no corrupt files");
}

#[test]
fn other_urls_are_never_directories() {
    for url in ["gs://backups/shop", "s3:/backups/shop", "s3//backups/shop"] {
        for (code, why) in [
            run_to_end(&["--nodes", "1"], &[("BACKUP_DIR", url)]),
            run_to_end(&["backups", url], &[]),
            run_to_end(&["verify", url], &[]),
        ] {
            assert!(code != 0 && why.contains("s3://BUCKET/PREFIX"), "{why}");
        }
    }
    assert!(!Path::new("gs:").exists() && !Path::new("s3:").exists());
}
