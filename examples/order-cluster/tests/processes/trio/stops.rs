//! Orderly stops of members.

use std::time::Duration;

use catga_cli::client::{Call, Client};
use catga_fleet::{ServerOptions, Servers};
use catga_fuzz::by_tier;
use serde_json::json;
use tokio::task::JoinSet;

use crate::program::PROGRAM;

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_stops_under_load_logs_no_error() {
    let dir = tempfile::tempdir().expect("a directory");
    let options = ServerOptions::cluster(PROGRAM, dir.path());
    let options = options.into_iter().map(|options| options.variable("DRAIN_WAIT", "50ms"));
    let mut servers = Servers::start(options.collect()).await.expect("they start");
    let mut load = JoinSet::new();
    for address in servers.addresses() {
        load.spawn(async move {
            let new = json!({"productId": "PROD-001", "quantity": 1, "customerId": "ann"});
            let mut client = Client::new(vec![address]);
            loop {
                if client.send(&Call::post("/orders", &new)).await.is_err() {
                    tokio::time::sleep(Duration::from_millis(10)).await;
                }
            }
        });
    }
    // Three stops include one of a leader, since a node leads until it stops.
    for index in (0..3).cycle().take(by_tier(3, 6)) {
        let server = servers.server_mut(index);
        server.stop().await.expect("it stops");
        server.spawn().expect("it starts");
        server.wait_until_ready().await.expect("it catches up");
    }
    load.shutdown().await;
    servers.stop().await.expect("they stop");
    for server in servers.all() {
        let log = server.full_log();
        assert!(!log.contains("ERROR"), "{log}");
    }
}
