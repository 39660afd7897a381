//! Kinds of nodes with the stock service, and load for them.

use std::sync::Arc;
use std::time::Duration;

use catga::prelude::*;
use catga_testkit::VirtualHost;
use catga_tests::shop::{Runs, add, api, worker};
use catga_tests::{NAMES, TestCluster};

pub(crate) const SECOND: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    /// Balanced, with all handlers.
    Worker,
    /// Balanced, without handlers of commands.
    Api,
    /// Not balanced, with all handlers.
    Unbalanced,
}

pub(crate) async fn start_node(
    cluster: &TestCluster,
    number: usize,
    kind: Kind,
    runs: &Runs,
) -> Node {
    let worker = || worker(NAMES[number], runs);
    match kind {
        Kind::Worker => cluster.start(number, worker().balanced()).await,
        Kind::Api => cluster.start(number, api(Catga::builder())).await,
        Kind::Unbalanced => cluster.start(number, worker()).await,
    }
}

/// Starts three nodes in memory, of which the first leads.
pub(crate) async fn start(
    host: &Arc<VirtualHost>,
    kinds: [Kind; 3],
) -> (TestCluster, [Node; 3], Runs) {
    let (cluster, runs) = (TestCluster::in_memory(host), Runs::default());
    let mut nodes = Vec::new();
    for (number, kind) in kinds.into_iter().enumerate() {
        nodes.push(start_node(&cluster, number, kind, &runs).await);
    }
    (cluster, nodes.try_into().expect("three nodes"), runs)
}

/// Lets 64 clients, spread over `nodes`, add `rounds` times each to one shelf. None may fail or see another's value.
pub(crate) async fn contend(nodes: &[&Node], rounds: usize) {
    let client = async |client: usize| {
        let mut seen = Vec::new();
        for _ in 0..rounds {
            let added = nodes[client % nodes.len()].send(add("hot")).await;
            seen.push(added.expect("no command on a hot stream fails"));
        }
        seen
    };
    let mut seen = futures_util::future::join_all((0..64).map(client)).await.concat();
    seen.sort_unstable();
    assert_eq!(seen, (0..64 * rounds as u64).collect::<Vec<_>>(), "no update is lost");
}
