//! Three nodes on a shared log, of which the first leads.

use std::sync::Arc;

use catga::prelude::*;
use catga_testkit::VirtualHost;
use catga_tests::shared_cluster::{NAMES, SharedCluster};

use crate::former_release::FormerRelease;
use crate::tallies::{Runs, api, worker};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    /// Balanced, with all handlers.
    Worker,
    /// Balanced, without handlers of commands.
    Api,
    /// With all handlers, of a release without balanced execution.
    Former,
}

pub(crate) async fn start_node(
    cluster: &SharedCluster,
    number: usize,
    kind: Kind,
    runs: &Runs,
) -> Node {
    let (host, name, backend) = (cluster.host.clone(), NAMES[number], cluster.backend(number));
    let builder = Catga::builder();
    let started = match kind {
        Kind::Worker => worker(builder, host, name, runs).backend(backend).balanced().start().await,
        Kind::Api => api(builder, host, name).backend(backend).start().await,
        Kind::Former => {
            worker(builder, host, name, runs).backend(FormerRelease(backend)).start().await
        }
    };
    started.expect("a node starts")
}

pub(crate) async fn start(
    host: &Arc<VirtualHost>,
    kinds: [Kind; 3],
) -> (SharedCluster, [Node; 3], Runs) {
    let (cluster, runs) = (SharedCluster::new(host), Runs::default());
    let mut nodes = Vec::new();
    for (number, kind) in kinds.into_iter().enumerate() {
        nodes.push(Box::pin(start_node(&cluster, number, kind, &runs)).await);
    }
    (cluster, nodes.try_into().expect("three nodes"), runs)
}
