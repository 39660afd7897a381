//! Tests the order service with three nodes that one process runs.

mod dashboard;
mod settings;
mod start_errors;
mod stops;

use std::fs;
use std::io::{Read, Write};
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::time::Duration;

use catga::{Catga, Cluster, InCluster};
use catga_cli::client::{Answer, Call, Client};
use catga_fleet::{ServerOptions, Servers, free_port};
use serde_json::{Value, json};
use tokio::task::JoinSet;

use crate::http::{get, post};
use crate::program::{PROGRAM, Program, WAIT, run, signal};

fn order(port: u16, key: &str) -> Value {
    let new = json!({"productId": "PROD-001", "quantity": 2, "customerId": "ann"});
    let answer = post(port, "/orders", &[("Idempotency-Key", key)], &new);
    assert_eq!(answer.status, 201, "{answer:?}");
    answer.body
}

/// Reads the orders of ann from the node at `port`.
fn orders(port: u16) -> Value {
    get(port, "/orders/customer/ann", &[]).body["orders"].clone()
}

#[test]
fn three_nodes_form_a_cluster_and_restart_with_their_data() {
    let dir = tempfile::tempdir().expect("a directory");
    let (mut runner, output) = Program::start_all(&dir);
    let ports = [1, 2, 3].map(|number| runner.port_of(number));
    for line in ports.map(|port| format!("http://localhost:{port}")) {
        assert!(output.contains(&line), "{output}");
    }
    for part in ["leader", "/swagger-ui", "node1.log", "curl"] {
        assert!(output.contains(part), "no {part}: {output}");
    }
    let placed: Vec<_> = ports.iter().map(|port| order(*port, &format!("a-{port}"))).collect();
    let new = json!({"productId": "PROD-002", "quantity": 1, "customerId": "bob"});
    let answer = post(ports[0], "/orders", &[], &new);
    let token = answer.header("catga-position").expect("a session token");
    for port in ports {
        let read = get(
            port,
            "/orders/customer/bob",
            &[("Catga-Read", "session"), ("Catga-Position", token)],
        );
        assert_eq!(
            read.body["orders"],
            json!([answer.body]),
            "the read waits for the position in the token"
        );
        assert_eq!(orders(port), json!(placed));
        assert_eq!(order(port, &format!("a-{}", ports[0])), placed[0], "every node knows the key");
        let status = get(port, "/cluster/status", &[]).body;
        let members = status["members"].as_array().expect("members").clone();
        assert_eq!(members.len(), 3, "{status}");
        WAIT.blocking_until("it lists one leader", || {
            let status = get(port, "/cluster/status", &[]).body;
            let members = status["members"].as_array().expect("members");
            members.iter().filter(|member| member["isLeader"] == true).count() == 1
        });
        assert_eq!(status["durability"]["survives"], "failover");
    }
    runner.signal("-TERM");
    let (status, output) = runner.wait();
    assert!(status.success() && output.contains("All nodes have stopped"), "{status}: {output}");
    for number in 1..=3 {
        let log = runner.log_of(number);
        assert!(log.contains("draining") && log.contains("stopped"), "node{number}: {log}");
    }

    // The cluster restarts on other ports.
    let (mut runner, _) = Program::start_all(&dir);
    assert_eq!(orders(runner.port_of(3)), json!(placed));
    order(runner.port_of(2), "a-new");
    runner.signal("-INT");
    let (status, output) = runner.wait();
    assert!(status.success(), "{status}: {output}");
}

/// Nodes need a quorum to finish their requests, although they do not get the signal at the same time.
#[tokio::test(flavor = "multi_thread")]
async fn nodes_that_shut_down_under_load_answer_all_accepted_requests() {
    let dir = tempfile::tempdir().expect("a directory");
    let first = free_port(3);
    let options = ServerOptions::cluster(PROGRAM, dir.path());
    let [one, two, three] = &mut *Servers::new(options, first).into_vec() else {
        panic!("a cluster has three nodes");
    };
    for server in [&mut *one, &mut *two, &mut *three] {
        server.spawn().expect("the node starts");
    }
    for server in [&mut *one, &mut *two, &mut *three] {
        server.wait_until_ready().await.expect("the node is ready");
    }
    let clients: JoinSet<_> = (0..4).map(|_| order_until_shutdown(first + 2)).collect();
    let delayed = async {
        tokio::time::sleep(Duration::from_millis(200)).await;
        three.stop().await
    };
    let (one, two, three) = tokio::join!(one.stop(), two.stop(), delayed);
    one.and(two).and(three).expect("a graceful shutdown");
    let unexpected = clients.join_all().await.concat();
    assert!(unexpected.is_empty(), "neither an order nor `shutting-down`: {unexpected:?}");
}

/// Places orders until the node accepts no connections. Returns all answers but acknowledged orders and rejections
/// because of the shutdown.
async fn order_until_shutdown(port: u16) -> Vec<Answer> {
    let new = json!({"productId": "PROD-001", "quantity": 2, "customerId": "ann"});
    let call = Call::post("/orders", &new);
    let mut unexpected = Vec::new();
    // Uses new connections, which also test the listener during the shutdown.
    let client = || Client::new(vec![(Ipv4Addr::LOCALHOST, port).into()]);
    while let Ok(answer) = client().send(&call).await {
        let is_rejected = |answer: &Answer| {
            let problem = answer.json::<Value>().unwrap_or_default();
            problem["code"] == "shutting-down" && problem["outcome"] == "not-executed"
        };
        if answer.status != 201 && !is_rejected(&answer) {
            unexpected.push(answer);
        }
    }
    unexpected
}

#[test]
fn a_node_that_exits_is_reported_and_the_others_continue() {
    let dir = tempfile::tempdir().expect("a directory");
    let (mut runner, welcome) = Program::start_all(&dir);
    order(runner.port_of(1), "a-1");
    fs::remove_dir_all(dir.path().join("node2")).expect("removed");
    // The node detects the missing directory when it writes.
    let two = runner.port_of(2);
    let mut number = 1;
    while TcpStream::connect((Ipv4Addr::LOCALHOST, two)).is_ok() {
        number += 1;
        order(runner.port_of(1), &format!("a-{number}"));
    }
    let output = runner.read_until("; the other nodes continue");
    for part in ["node2 ended", "was removed", "node2.log"] {
        assert!(output.contains(part), "no {part}: {output}");
    }
    order(runner.port_of(3), "b-1");

    // A killed node is restarted, also when the cluster has lost its quorum by that.
    kill(&welcome, "node1");
    runner.read_until("node1 is back");
    order(runner.port_of(3), "b-2");
    runner.signal("-TERM");
    let (status, output) = runner.wait();
    assert!(status.success() && !output.contains("node2"), "{status}: {output}");
    for number in [1, 3] {
        let log = runner.log_of(number);
        assert!(log.contains("draining") && log.contains("stopped"), "node{number}: {log}");
    }
}

#[test]
fn removed_nodes_exit_and_the_last_one_is_drained() {
    let dir = tempfile::tempdir().expect("a directory");
    let (mut runner, _) = Program::start_all(&dir);
    order(runner.port_of(1), "a-1");
    let at = format!("http://localhost:{}", runner.port_of(1));
    let remove = |name| run(&["members", "--at", &at, "remove", name], &[], dir.path());
    let (code, output) = remove("node2");
    assert_eq!(code, 0, "{output}");
    let output = runner.read_until("; the other nodes continue");
    assert!(output.contains("node2 ended"), "{output}");
    order(runner.port_of(1), "a-2");
    let (code, output) = remove("node3");
    assert_eq!(code, 0, "{output}");
    runner.read_until("No majority");
    // The reasons are printed even if a signal interrupts the shutdown.
    runner.signal("-TERM");
    let (status, output) = runner.wait();
    assert_eq!(status.code(), Some(1), "{output}");
    for part in ["node2 ended", "node3 ended", "was removed from the cluster", "node3.log"] {
        assert!(output.contains(part), "no {part}: {output}");
    }
    runner.wait_until_nodes_exited();
}

/// Kills a node by the process id in the output of the start.
fn kill(welcome: &str, node: &str) {
    let line = welcome.lines().find(|line| line.trim_start().starts_with(node));
    let mut words = line.expect("the node is listed").split_whitespace();
    let pid = words.find(|word| *word == "process").and_then(|_| words.next());
    signal("-9", pid.expect("a number"));
}

#[test]
fn a_killed_node_is_restarted_and_the_others_go_on() {
    let dir = tempfile::tempdir().expect("a directory");
    let (mut runner, welcome) = Program::start_all(&dir);
    let first = order(runner.port_of(2), "a-1");
    let leads = welcome.lines().find(|line| line.ends_with("leader")).expect("a leader");
    let leader = leads.split_whitespace().next().expect("a name");
    kill(&welcome, leader);
    let number: u16 = leader.trim_start_matches("node").parse().expect("a number");
    let dead = runner.port_of(number);
    let other = runner.port_of(number % 3 + 1);
    let output = runner.read_until("was killed");
    assert!(output.contains(&format!("{leader} was killed")), "{output}");
    let second = order(other, "a-2");
    assert_ne!(first, second);
    let output = runner.read_until("is back");
    assert!(output.contains(&format!("{leader} is restarting")), "{output}");
    assert!(!output.contains(&format!("{leader} is the leader")), "it was deposed: {output}");
    assert_eq!(orders(dead), json!([first, second]), "the restarted node has all orders");
    let logs: String = [1, 2, 3].map(|number| runner.log_of(number)).concat();
    assert!(!logs.contains("heartbeat"), "failed heartbeats must not be logged: {logs}");
    // A killed node that is not restarted yet is no failure of the program.
    kill(&welcome, &format!("node{}", number % 3 + 1));
    runner.read_until("was killed");
    runner.signal("-INT");
    let (status, output) = runner.wait();
    assert!(status.success(), "{status}: {output}");
}

#[test]
fn the_others_serve_while_a_node_cannot_start() {
    let dir = tempfile::tempdir().expect("a directory");
    let (mut runner, _) = Program::start_all(&dir);
    let first = order(runner.port_of(1), "a-1");
    runner.signal("-TERM");
    runner.wait();
    fs::remove_dir_all(dir.path().join("node1")).expect("removed");
    let mut runner = Program::spawn_all(&dir, runner.port, &[], &[]);
    let output = runner.read_until("; the other nodes continue");
    assert!(output.contains("node1 ended") && output.contains("remove node1"), "{output}");
    assert_eq!(orders(runner.port_of(2)), json!([first]));
    runner.signal("-TERM");
    let (status, output) = runner.wait();
    assert!(status.success(), "{status}: {output}");
}

/// Connects to the node at `port` like a peer without TLS. Returns the answer.
fn connect_without_tls(port: u16) -> Vec<u8> {
    let mut stream = TcpStream::connect((Ipv4Addr::LOCALHOST, port)).expect("a listener");
    let ask =
        "GET /catga/peer HTTP/1.1\r\nhost: x\r\nconnection: upgrade\r\nupgrade: catga/1\r\n\r\n";
    let magic = b"\xcaTGA\r\n1\n";
    stream.write_all(&[ask.as_bytes(), magic].concat()).expect("the bytes are sent");
    let mut answer = Vec::new();
    stream.read_to_end(&mut answer).expect("the node exits");
    let head = answer.windows(4).position(|end| end == b"\r\n\r\n").expect("a head") + 4;
    assert!(answer.starts_with(b"HTTP/1.1 101 "), "{}", String::from_utf8_lossy(&answer));
    answer.split_off(head)
}

#[test]
fn peers_use_tls_on_the_http_port() {
    let dir = tempfile::tempdir().expect("a directory");
    let certificates = dir.path().join("tls");
    let certificates = certificates.to_str().expect("UTF-8");
    let (code, output) = run(&["certificates", certificates], &[], dir.path());
    assert_eq!(code, 0, "{output}");
    let (code, output) = run(&["certificates", certificates], &[], dir.path());
    assert_eq!(code, 1, "existing files are not overwritten: {output}");
    assert!(output.contains("ca.pem"), "{output}");

    let mut runner = Program::spawn_all(&dir, free_port(3), &["--tls", certificates], &[]);
    runner.read_until("Ctrl-C drains");
    let ports = [1, 2, 3].map(|number| runner.port_of(number));
    let placed: Vec<_> = ports.iter().map(|port| order(*port, &format!("a-{port}"))).collect();
    for port in ports {
        assert_eq!(orders(port), json!(placed));
        let status = get(port, "/cluster/status", &[]).body;
        let expires = status["certificate"]["expiresInS"].as_u64().expect("when it expires");
        assert!((2_591_000..=2_592_000).contains(&expires), "{status}");
        WAIT.blocking_until("it reaches its peers", || {
            !get(port, "/cluster/status", &[]).body.to_string().contains("unreachable")
        });
    }
    // A peer without TLS gets a TLS alert, and the reason is logged.
    let answer = connect_without_tls(ports[0]);
    assert_eq!(answer[..3], [0x15, 3, 3], "{answer:?}");
    WAIT.blocking_until("the reason is logged", || {
        runner.log_of(1).contains("the peer sent no valid TLS")
    });

    // A node does not start with the certificate of another node, or with missing files.
    let file = |name: &str| format!("{certificates}/{name}");
    let [ca, two, key] = ["ca.pem", "node2.pem", "node2.key"].map(file);
    let ca = ("CLUSTER_TLS_CA", &*ca);
    let two = ("CLUSTER_TLS_CERT", &*two);
    let key = ("CLUSTER_TLS_KEY", &*key);
    let one = ("NODE_ID", "node1");
    let new = tempfile::tempdir().expect("a directory");
    for (variables, parts) in [
        (&[one, ca, two, key][..], &["catga://order-cluster/node/node2", "node/node1"][..]),
        (&[one, ca, key], &["CLUSTER_TLS_CERT is not set"]),
        (
            &[one, ("CLUSTER_TLS_CA", "a"), ("CLUSTER_TLS_CERT", "b"), ("CLUSTER_TLS_KEY", "c")],
            &["a cannot be read", "b cannot be read", "c cannot be read"],
        ),
    ] {
        let (code, output) = run(&[], variables, new.path());
        assert_eq!(code, 1, "{variables:?}: {output}");
        for part in parts {
            assert!(output.contains(part), "{variables:?}: no {part}: {output}");
        }
        assert!(!new.path().join("identity").exists(), "{variables:?} created a directory");
    }
    runner.signal("-TERM");
    let (status, output) = runner.wait();
    assert!(status.success(), "{status}: {output}");
}

#[test]
fn nodes_exit_with_their_parent_process() {
    let dir = tempfile::tempdir().expect("a directory");
    let (mut runner, _) = Program::start_all(&dir);
    runner.signal("-KILL");
    runner.wait();
    runner.wait_until_nodes_exited();
    // A signal during startup stops the nodes too.
    let dir = tempfile::tempdir().expect("a directory");
    let mut runner = Program::spawn_all(&dir, free_port(3), &[], &[]);
    WAIT.blocking_until("a node is starting", || dir.path().join("node3.log").exists());
    runner.signal("-TERM");
    let (status, output) = runner.wait();
    assert!(status.success(), "{status}: {output}");
    runner.wait_until_nodes_exited();
}
