//! Runs the example with real processes and servers.

use std::net::{Ipv4Addr, TcpListener};
use std::process::Command;
use std::time::{Duration, Instant};

use catga_cli::client::{Answer, Call, Client};
use catga_fleet::{Server, ServerOptions};
use catga_servers::{ApiCheck, Example, Nats};
use serde_json::{Value, json};

const PROGRAM: &str = env!("CARGO_BIN_EXE_distributed-cluster");

/// Runs the short form of the demo, which must kill each of `killed`.
fn demo(over: &str, killed: &[&str]) {
    let mut demo = Command::new(PROGRAM);
    demo.args(["--demo", "--over", over, "--kills", "1", "--clients", "4"]);
    let output = demo.output().expect("it starts");
    let report = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success(), "{report}{}", String::from_utf8_lossy(&output.stderr));
    assert_eq!(report.matches("0 lost, 0 doubled").count(), 3, "{report}");
    for killed in killed {
        assert!(report.contains(&format!("kill -9 of {killed}")), "{report}");
    }
}

#[test]
fn no_order_is_lost_or_doubled_over_nats() {
    demo("nats", &["the leading node", "the leader of the stream", "all servers"]);
}

#[test]
fn no_order_is_lost_or_doubled_over_postgres() {
    demo("postgres", &["the leading node", "all servers"]);
}

#[test]
fn no_order_is_lost_or_doubled_over_redis() {
    demo("redis", &["the leading node", "all servers"]);
}

#[cfg(feature = "mongodb")]
#[test]
fn no_order_is_lost_or_doubled_over_mongodb() {
    demo("mongodb", &["the leading node", "the primary", "all servers"]);
}

#[cfg(not(feature = "mongodb"))]
#[test]
fn a_build_without_mongodb_names_its_feature() {
    let error = error_of(&["--over", "mongodb", "--demo"], "");
    assert!(error.contains("--features mongodb"), "{error}");
}

async fn send(node: &Server, call: Call) -> (u16, Value) {
    let answer: Answer = Client::new(vec![node.address()]).send(&call).await.expect("an answer");
    (answer.status.as_u16(), answer.json().expect("JSON"))
}

async fn wait_until_logged(node: &Server, parts: &[&str]) {
    let since = Instant::now();
    while !node.full_log().lines().any(|line| parts.iter().all(|part| line.contains(part))) {
        assert!(since.elapsed() < Duration::from_secs(60), "no {parts:?} in {}", node.full_log());
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

#[tokio::test]
async fn the_called_node_processes_a_command_and_all_nodes_receive_its_event() {
    let nats = Nats::start("").expect("NATS");
    let dir = tempfile::tempdir().expect("a directory");
    let start = async |role: &str| {
        let options = ServerOptions::new(PROGRAM, dir.path().join(role)).node(role);
        let options = options.arguments(["--role", role]).variable("RUST_LOG", "info");
        Server::start(options.variable("Nats__Url", nats.url())).await.expect("it starts")
    };
    let api = start("api").await;
    let worker = start("worker").await;
    let (_, health) = send(&worker, Call::get("/health")).await;
    assert_eq!(
        (&health["status"], &health["node"]),
        (&json!("Healthy"), &json!("worker")),
        "{health}"
    );
    assert_eq!(health["version"], env!("CARGO_PKG_VERSION"));

    let mut item =
        json!({ "productId": "P-1", "productName": "Cup", "quantity": 2, "unitPrice": 4.99 });
    let create =
        |item: &Value| Call::post("/orders", &json!({ "customerId": "C-1", "items": [item] }));
    let (status, order) = send(&worker, create(&item).keyed("first")).await;
    assert_eq!((status, &order["items"][0]), (201, &item), "{order}");
    assert_eq!(send(&api, create(&item).keyed("first")).await, (201, order.clone()));
    let id = order["orderId"].as_str().expect("an id");
    let ship = || Call::post(format!("/orders/{id}/ship"), &json!({}));
    assert_eq!(send(&api, ship()).await.1["status"], "shipped");
    assert_eq!(send(&worker, ship()).await.1["code"], "order.shipped");
    let read = Call::get(format!("/orders/{id}"));
    assert_eq!(send(&worker, read).await.1["status"], "shipped");
    item["quantity"] = json!(0);
    let (status, problem) = send(&api, create(&item)).await;
    assert!(
        status == 400 && problem.to_string().contains("items[0].quantity"),
        "{status} {problem}"
    );

    wait_until_logged(&worker, &["processing", "order.create", id]).await;
    wait_until_logged(&api, &["processing", "order.ship", id]).await;
    wait_until_logged(&worker, &["issuing an invoice", id]).await;
    for node in [&api, &worker] {
        wait_until_logged(node, &["received", "order.created", id]).await;
        wait_until_logged(node, &["received", "order.shipped", id]).await;
    }
    assert!(!api.full_log().contains("processing command=\"order.create\""), "{}", api.full_log());
}

/// The error of a run that must fail.
fn error_of(arguments: &[&str], journal: &str) -> String {
    let output = Command::new(PROGRAM)
        .args(arguments)
        .env("Journal__In", journal)
        .output()
        .expect("it starts");
    assert!(!output.status.success());
    String::from_utf8_lossy(&output.stderr).into_owned()
}

#[test]
fn contradicting_store_and_busy_port_name_their_flags() {
    let error = error_of(&["--over", "postgres", "--role", "api"], "redis");
    assert!(error.contains("Journal__In") && error.contains("--over postgres"), "{error}");
    let port = catga_fleet::free_port(3).to_string();
    let error = error_of(&["--over", "postgres", "--port", &port], "redis");
    assert!(error.contains("Journal__In") && error.contains("--over postgres"), "{error}");

    let busy = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).expect("a port");
    let port = busy.local_addr().expect("an address").port().to_string();
    let error = error_of(&["--over", "postgres", "--port", &port], "postgres");
    assert!(error.contains("--port"), "{error}");
}

#[tokio::test]
async fn a_node_follows_a_lowered_max_payload_and_reports_a_full_store() {
    let mut nats = Nats::start("max_payload: 1MB").expect("NATS");
    let dir = tempfile::tempdir().expect("a directory");
    let collector = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).expect("a port");
    let endpoint = format!("http://{}", collector.local_addr().expect("an address"));
    let options = ServerOptions::new(PROGRAM, dir.path().join("api")).node("api");
    let options = options.arguments(["--role", "api"]).variable("Nats__Url", nats.url());
    let options = options.variable("OTEL_EXPORTER_OTLP_ENDPOINT", endpoint);
    let node =
        Server::start(options.variable("Nats__MaxBytes", "1048576")).await.expect("it starts");
    let order = |bytes: usize| {
        let item = json!({ "productId": "P", "productName": "n".repeat(bytes), "quantity": 1, "unitPrice": 1.0 });
        Call::post("/orders", &json!({ "customerId": "C-1", "items": [item] }))
    };
    assert_eq!(send(&node, order(1)).await.0, 201);

    // A reload tells the clients nothing: the server closes the connection at the first large message.
    let file = nats.dir().join("nats.conf");
    let settings = std::fs::read_to_string(&file).expect("read").replace("1MB", "64KB");
    std::fs::write(file, settings).expect("written");
    let signal = format!("kill -HUP {}", nats.pid().expect("it runs"));
    assert!(Command::new("sh").args(["-c", &signal]).status().expect("a shell").success());
    while !nats.log_text().expect("a log").contains("Reloaded server") {
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    let mut statuses = Vec::new();
    while statuses.last() != Some(&507) && statuses.len() < 15 {
        statuses.push(send(&node, order(100_000)).await.0);
    }
    assert!(statuses.ends_with(&[201, 507]), "{statuses:?} {}", node.full_log());
    let (_, health) = send(&node, Call::get("/health")).await;
    assert_eq!(health["status"], "Degraded", "{health}");
    assert_eq!(send(&node, order(1)).await.0, 201);
    assert_eq!(send(&node, Call::get("/health")).await.1["status"], "Healthy");

    collector.set_nonblocking(true).expect("set");
    let since = Instant::now();
    while collector.accept().is_err() {
        assert!(since.elapsed() < Duration::from_secs(30), "no traces are exported");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

#[test]
fn the_validator_and_schemathesis_agree_with_the_api() {
    let nats = Nats::start("").expect("NATS");
    let url = format!("Nats__Url={}", nats.url());
    let api = Example::start(&[&url, "NODE_ID=api", PROGRAM, "--role", "api"]).expect("it starts");
    ApiCheck::of(api.port()).run().unwrap_or_else(|report| panic!("{report}"));
}
