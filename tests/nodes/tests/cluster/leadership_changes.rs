//! `node.cluster().changes()`.

use std::time::Duration;

use catga::prelude::*;
use catga_host::timeout;
use catga_testkit::run;
use catga_tests::{TestCluster, leader};

#[test]
fn a_listener_gets_the_status_then_each_new_leader_and_then_the_end() {
    run(1, async |host| {
        let cluster = TestCluster::on_raft(&host, 1, 3);
        let nodes = cluster.start_all(|_| Catga::builder()).await;
        let former = leader(&nodes);
        let node = &nodes[(former + 1) % 3];
        let mut changes = node.cluster().changes();
        assert_eq!(changes.next().await.expect("a status").leader, Some(nodes[former].name()));
        assert!(timeout(&*host, Duration::from_secs(5), changes.next()).await.is_err());
        node.cluster().lead(node.name().to_string()).await.expect("transferred");
        while !changes.next().await.expect("a status").is_leader {}
        cluster.isolate((former + 1) % 3);
        assert!(!changes.next().await.expect("a status").is_leader);
        let until_the_end = async { while changes.next().await.is_some() {} };
        tokio::join!(until_the_end, node.shutdown());
    });
}
