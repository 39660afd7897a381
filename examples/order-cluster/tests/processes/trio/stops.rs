//! Orderly stops of members.

use std::time::Duration;

use catga_crash_test::harness::{RecordedLoad, order_call};
use catga_fleet::{ServerOptions, Servers};
use catga_fuzz::by_tier;

use crate::program::PROGRAM;

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_stops_under_load_logs_no_error() {
    let dir = tempfile::tempdir().expect("a directory");
    let options = ServerOptions::cluster(PROGRAM, dir.path());
    let options = options.into_iter().map(|options| options.variable("DRAIN_WAIT", "50ms"));
    let mut servers = Servers::start(options.collect()).await.expect("they start");
    let order = |number: usize| order_call(&format!("order-{number}"), 1, "ann");
    let load = RecordedLoad::start(&servers.addresses(), 3, Duration::ZERO, order);
    // Three stops include one of a leader, since a node leads until it stops.
    for index in (0..3).cycle().take(by_tier(3, 6)) {
        let server = servers.server_mut(index);
        server.stop().await.expect("it stops");
        server.spawn().expect("it starts");
        server.wait_until_ready().await.expect("it catches up");
    }
    load.finish().await.expect("the clients end");
    servers.stop().await.expect("they stop");
    for server in servers.all() {
        let log = server.full_log();
        assert!(!log.contains("ERROR"), "{log}");
    }
}
