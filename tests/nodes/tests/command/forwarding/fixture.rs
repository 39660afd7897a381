//! Three nodes with the stock service and a journal in memory.

use std::sync::Arc;

use catga::Position;
use catga::messages::Replied;
use catga::prelude::*;
use catga_testkit::VirtualHost;
use catga_tests::shop::{Runs, stock};
use catga_tests::{NAMES, TestCluster};

pub(crate) async fn start(host: &Arc<VirtualHost>) -> (TestCluster, [Node; 3], Runs) {
    let (cluster, runs) = (TestCluster::in_memory(host), Runs::default());
    let nodes = cluster.start_all(|number| stock(NAMES[number], &runs)).await;
    (cluster, nodes, runs)
}

/// Runs all other tasks until they wait.
pub(crate) async fn step() {
    for _ in 0..100 {
        tokio::task::yield_now().await;
    }
}

pub(crate) fn position_of<R, E>(replied: &Replied<R, E>) -> Position {
    replied.report.and_then(|report| report.position).expect("it has an effect")
}
