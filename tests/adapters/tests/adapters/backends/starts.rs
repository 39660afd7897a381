//! Starts of whole nodes on real servers: the HTTP port, a name that is taken, and settings that end a start at once.

use std::net::{Ipv4Addr, TcpListener};
use std::time::Duration;

use catga::prelude::*;
use catga::tools::{Which, restore_to};
use catga::{Environment, Limits, Nats, Postgres, Redis, Servers};
use catga_servers::Port;
use catga_tests::shop::{Runs, add, sum, worker};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};

use crate::backends::real_servers::from_variables;

const MINUTE: Duration = Duration::from_secs(60);

async fn start(name: &str, servers: impl Into<Servers>) -> Result<Node, String> {
    let mut limits = Limits::default();
    limits.start_wait = 10 * MINUTE;
    let builder = worker(name, &Runs::default()).limits(limits);
    let started = timeout(MINUTE, Box::pin(builder.servers(servers.into()).start())).await;
    started.expect("the start does not wait for a server").map_err(|error| error.to_string())
}

/// The message of a start that fails without retries.
pub(crate) async fn refusal(name: &str, servers: impl Into<Servers>) -> String {
    start(name, servers).await.expect_err("the start fails")
}

/// Starts a node of `servers(0)`, and checks that one of `servers(1)` with its name fails and disturbs nothing.
pub(crate) async fn check_namesake(servers: impl Fn(usize) -> Servers) {
    let first = start("twin", servers(0)).await.expect("it starts");
    let error = refusal("twin", servers(1)).await;
    assert!(error.contains("twin runs already") && error.contains("NODE_ID"), "{error}");
    assert_eq!(first.send(add("twin")).deadline(MINUTE).await, Ok(0));
    first.shutdown().await;
    start("twin", servers(1)).await.expect("the name is free").shutdown().await;
}

fn nats_at(url: &str, port: u16) -> Nats {
    from_variables(&[("Nats__Url", url), ("PORT", &port.to_string())]).expect("valid variables")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restore_ends_no_journal_whose_node_runs_on_nats() {
    let server = catga_servers::Nats::start("").expect("a server");
    let dir = tempfile::tempdir().expect("a directory");
    let path = |name: &str| dir.path().join(name);
    let nats = || Nats::new(server.url()).app("shop");
    let restore = async || {
        let restored =
            restore_to(nats().into(), path("backups"), Which::Latest, path("new"), "new");
        Box::pin(restored).await.map(drop).map_err(|fault| fault.to_string())
    };
    let builder = worker("api", &Runs::default()).data_dir(path("data")).nats(nats());
    let node = Box::pin(builder.start()).await.expect("it starts");
    assert_eq!(node.send(add("a")).await, Ok(0));
    node.backup(path("backups")).await.expect("a backup");

    let why = restore().await.expect_err("its node runs");
    assert!(why.contains("its node `api` is running") && why.contains("--replace"), "{why}");
    assert_eq!(node.send(add("a")).await, Ok(1));

    node.backup(path("backups")).await.expect("a backup");
    node.shutdown().await;
    restore().await.expect("no node runs, and the backup has all commands");
}

#[tokio::test]
async fn a_port_in_use_ends_the_start_before_a_server_is_contacted() {
    let occupant = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).expect("a port");
    let port = occupant.local_addr().expect("an address").port();
    let server = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).expect("a port");
    let address = server.local_addr().expect("an address");
    let variables = Environment::from_iter([
        ("Postgres__Connection", &*format!("postgres://app@{address}/orders")),
        ("PORT", &*port.to_string()),
    ]);
    let on_postgres = Servers::of_kind("postgres", &variables).expect("valid variables");
    for servers in [on_postgres, nats_at(&address.to_string(), port).open_port().into()] {
        let error = refusal("api", servers).await;
        assert!(error.contains(&format!("cannot listen on 127.0.0.1:{port}")), "{error}");
        assert!(error.contains("another program listens there"), "{error}");
    }
    server.set_nonblocking(true).expect("set");
    server.accept().expect_err("no node has connected");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_on_nats_opens_its_port_only_if_asked_and_answers_probes_while_it_starts() {
    let mut server = catga_servers::Nats::start("").expect("a server");
    let port = Port::reserve().expect("a port");
    let nats = nats_at(&server.url(), port.number());
    server.kill().expect("killed");
    let probe = async {
        let mut stream = loop {
            match TcpStream::connect((Ipv4Addr::LOCALHOST, port.number())).await {
                Ok(stream) => break stream,
                Err(_) => sleep(Duration::from_millis(10)).await,
            }
        };
        stream.write_all(b"GET /livez HTTP/1.1\r\nhost: localhost\r\n\r\n").await.expect("sent");
        let mut response = String::new();
        stream.read_to_string(&mut response).await.expect("a response");
        assert!(response.starts_with("HTTP/1.1 200"), "{response}");
        server.restart().expect("restarted");
    };
    let (api, ()) = tokio::join!(start("api", nats.clone().open_port()), probe);
    let api = api.expect("it starts");
    assert_eq!(api.listening_at().map(|address| address.port()), Some(port.number()));

    let without_http = start("worker", nats).await.expect("it needs no port");
    assert_eq!(without_http.listening_at(), None);
    without_http.shutdown().await;
    api.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_second_process_of_a_name_does_not_start() {
    let nats = catga_servers::Nats::start("").expect("a server");
    check_namesake(|_| Nats::new(nats.url()).into()).await;
    let postgres = catga_servers::Postgres::start(&[]).expect("a server");
    let any_port = (Ipv4Addr::LOCALHOST, 0).into();
    check_namesake(|_| Servers::from(Postgres::new(postgres.url())).listen(any_port)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rolling_restart_that_adds_a_connection_to_redis_keeps_the_journal_in_jetstream() {
    let nats = catga_servers::Nats::start("").expect("a server");
    let redis = catga_servers::Redis::start(&[]).expect("a server");
    let start = async |name, redis: &str| {
        let nats = from_variables(&[("Nats__Url", &nats.url()), ("Redis__Connection", redis)]);
        start(name, nats.expect("valid variables")).await.expect("it starts")
    };
    let (mut nodes, mut added) = ([start("a", "").await, start("b", "").await], 0);
    for (restarted, name) in ["a", "b"].into_iter().enumerate() {
        nodes[restarted].shutdown().await;
        nodes[restarted] = start(name, &redis.url()).await;
        for node in &nodes {
            assert_eq!(node.send(add("a")).deadline(MINUTE).await, Ok(added));
            assert_eq!(node.cluster().status().guarantees.log, "jetstream");
            added += 1;
        }
    }
    for node in nodes {
        assert_eq!(sum(&node).await, added);
        node.shutdown().await;
    }
}

#[tokio::test]
async fn a_wrong_setting_of_a_server_ends_the_start_at_once_and_is_named() {
    let nats = catga_servers::Nats::start("authorization { user: app, password: right }");
    let nats = nats.expect("a server");
    let plain = catga_servers::Nats::start("jetstream: false").expect("a server");
    let redis = catga_servers::Redis::start(&["maxmemory-policy allkeys-lru"]).expect("a server");
    let login = |password| Nats::new(nats.url()).user("app", password);
    for (nats, expected) in [
        (login("hunter2"), "NATS refuses the user \"app\": check Nats__User and Nats__Password"),
        (login("right").replicas(3), "this NATS is one server: set Nats__Replicas=1"),
        (Nats::new(plain.url()), "NATS answers, but JetStream is off: start it with -js"),
        (Nats::new(plain.url()).journal(Redis::new(redis.url())), "maxmemory-policy"),
    ] {
        let error = refusal("api", nats).await;
        assert!(error.contains(expected) && !error.contains("hunter2"), "{error}");
    }
}
