//! Signals stop a start, drain a server, and stop a draining one. All in one test and its own process,
//! because a signal reaches the whole process.

#![cfg(unix)]

use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use catga::backend::{Backend, Parts};
use catga::host::{Host, StopSignals};
use catga::status::NodeName;
use catga::{Catga, Fault};
use catga_http::{Routes, ServeError, Server};

fn signal(name: &str) {
    // The shell has `kill` built in. A small system lacks the program.
    let line = format!("kill {name} {}", std::process::id());
    let sent = Command::new("sh").args(["-c", &line]).status().expect("a shell");
    assert!(sent.success());
}

async fn wait_until_serving(node: &catga::Node) {
    while node.endpoint().is_none() {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

/// Never opens, as if the other members were missing.
#[derive(Debug)]
struct PendingBackend;

impl Backend for PendingBackend {
    async fn open(self, _: Arc<dyn Host>, _: NodeName) -> Result<Parts, Fault> {
        std::future::pending().await
    }
}

async fn a_signal_stops_a_start_that_waits() {
    let signals = StopSignals::listen().expect("the machine allows it");
    signal("-INT");
    let started = Catga::builder().backend(PendingBackend).signals(signals).start().await;
    assert!(started.expect_err("it never opens").is_stopped());
}

async fn a_signal_before_the_server_runs_drains_it() {
    let signals = StopSignals::listen().expect("the machine allows it");
    let node = Catga::builder().signals(signals).start().await.expect("it starts");
    signal("-TERM");
    let address = "127.0.0.1:0".parse().expect("an address");
    let server = Server::new(node.clone(), Routes::new("Nothing")).listen(address);
    server.grace(Duration::ZERO).run().await.expect("it drains");
    assert!(!node.is_running());
}

#[tokio::test]
async fn a_signal_drains_and_a_second_one_stops_at_once() {
    a_signal_stops_a_start_that_waits().await;
    a_signal_before_the_server_runs_drains_it().await;

    let address = "127.0.0.1:0".parse().expect("an address");
    let node = Catga::builder().start().await.expect("it starts");
    let server = Server::new(node.clone(), Routes::new("Nothing")).listen(address);
    let ended = tokio::spawn(server.grace(Duration::ZERO).run());
    wait_until_serving(&node).await;
    signal("-TERM");
    ended.await.expect("no panic").expect("it drains");
    assert!(!node.is_running());

    let node = Catga::builder().start().await.expect("it starts");
    let server = Server::new(node.clone(), Routes::new("Nothing")).listen(address);
    let ended = tokio::spawn(server.grace(Duration::from_secs(3600)).run());
    wait_until_serving(&node).await;
    signal("-INT");
    // Signals in quick succession are one request; a later one ends the long grace.
    signal("-INT");
    tokio::time::sleep(Duration::from_millis(100)).await;
    assert!(!ended.is_finished());
    while !ended.is_finished() {
        tokio::time::sleep(Duration::from_millis(20)).await;
        signal("-INT");
    }
    let error = ended.await.expect("no panic").expect_err("it was forced");
    assert!(matches!(error, ServeError::Forced));
    assert!(node.is_running(), "it did not wait for the node");
}
