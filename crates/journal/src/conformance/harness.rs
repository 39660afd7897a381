use std::sync::Arc;
use std::time::Duration;

use catga_host::Host;

use super::Recorder;
use crate::{Journal, Log, Role};

/// The nodes of a log under test, and the faults that the log suite can inject.
///
/// The author of a log implements it. Every check gets a new harness, not yet opened. Nodes are
/// numbered from 0. A log of one process has one node and no faults, and checks that need more are
/// reported as not applicable.
///
/// # Contract
/// 1. A node's log delivers to the applier that [`Recorder::applier`] returns for the node: a new
///    one at [`open`](Self::open) and at every [`restart`](Self::restart). It starts from the
///    node's last [`Recorder::checkpoint`], or empty, and the log must deliver all later entries
///    again.
/// 2. Methods return once the fault is injected or removed, not once the nodes have recovered. The
///    suite waits for that, at most [`patience`](Self::patience).
/// 3. The suite calls a fault method only if the harness declares its ability.
/// 4. Dropping the harness stops everything that it started.
pub trait LogHarness {
    /// The log under test.
    type Log: Log;

    /// The number of nodes, including crashed ones. All of them vote.
    fn nodes(&self) -> usize;

    /// The clock and the tasks of the suite; simulated nodes use the same host.
    fn host(&self) -> Arc<dyn Host>;

    /// The faults that the harness can inject; none by default.
    fn abilities(&self) -> Abilities {
        Abilities::default()
    }

    /// The time limit, on the host's clock, for an election after a fault, the answer to an append,
    /// and the delivery of acknowledged entries to a recovered node. Exceeding it is a violation,
    /// so choose it generously on a real clock.
    fn patience(&self) -> Duration {
        Duration::from_secs(10)
    }

    /// The size of the largest entry that every node accepts; none if there is no limit below 64
    /// MiB. The suite appends one byte more and expects a rejection.
    fn largest_entry(&self) -> Option<usize> {
        None
    }

    /// Starts all nodes. Need not wait for a leader.
    fn open(&mut self, recorder: &Recorder) -> impl Future<Output = ()>;

    /// The log of `node`; none while it is crashed.
    fn log(&self, node: usize) -> Option<Arc<Self::Log>>;

    /// The running node that is the leader of the latest term.
    fn leader(&self) -> Option<usize> {
        let running = (0..self.nodes()).filter_map(|node| Some((node, self.log(node)?)));
        running
            .map(|(node, log)| (node, log.leadership()))
            .filter(|(_, leadership)| leadership.role == Role::Leader)
            .max_by_key(|(_, leadership)| leadership.term)
            .map(|(node, _)| node)
    }

    /// Partitions `node` from all others, in both directions, including open connections. Messages
    /// in flight may be lost or arrive. Needs [`Abilities::isolate`].
    fn isolate(&mut self, node: usize) -> impl Future<Output = ()> {
        unannounced(node)
    }

    /// Ends all partitions. Needs [`Abilities::isolate`].
    fn heal(&mut self) -> impl Future<Output = ()> {
        unannounced(0)
    }

    /// Crashes `node` as a kill and a power failure do: its tasks stop, and data that is not
    /// durable is lost. Pending appends on it may never complete. Needs [`Abilities::crash`].
    fn crash(&mut self, node: usize) -> impl Future<Output = ()> {
        unannounced(node)
    }

    /// Restarts a crashed `node` from its durable data, with a new applier from `recorder`. Needs
    /// [`Abilities::crash`].
    fn restart(&mut self, node: usize, recorder: &Recorder) -> impl Future<Output = ()> {
        let _ = recorder;
        unannounced(node)
    }

    /// Makes `node`, a follower, catch up soon by a snapshot instead of by entries: for example by
    /// isolating it, taking a snapshot and trimming the log on the leader, and healing the
    /// partition. Concurrent appends must work as usual. The suite waits until the recorder has
    /// seen [`install`](crate::Applier::install) on `node`. Needs [`Abilities::install`].
    fn install_snapshot(&mut self, node: usize) -> impl Future<Output = ()> {
        unannounced(node)
    }
}

/// The faults that a [`LogHarness`] can inject.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Abilities {
    /// [`isolate`](LogHarness::isolate) and [`heal`](LogHarness::heal). Needs at least 3 nodes.
    pub isolate: bool,
    /// [`crash`](LogHarness::crash) and [`restart`](LogHarness::restart). The log must survive
    /// both.
    pub crash: bool,
    /// [`install_snapshot`](LogHarness::install_snapshot). Needs at least 2 nodes.
    pub install: bool,
}

async fn unannounced(node: usize) {
    unreachable!("the harness does not declare the ability to inject this fault on node {node}");
}

/// A journal under test, and the faults that the journal suite can inject.
///
/// Every check gets a new harness, not yet opened. A method that is not supported returns none or false, and the check
/// is reported as not applicable.
pub trait JournalHarness {
    /// The clock of the journal.
    fn host(&self) -> Arc<dyn Host>;

    /// The time limit, on the host's clock, for each wait of a check.
    fn patience(&self) -> Duration {
        Duration::from_secs(10)
    }

    /// Opens an empty journal that takes commits.
    fn open(&mut self) -> impl Future<Output = Arc<dyn Journal>>;

    /// Reopens the journal after a shutdown, as a restart of its process does. None if it is lost
    /// with its process.
    fn reopen(&mut self) -> impl Future<Output = Option<Arc<dyn Journal>>> {
        async { None }
    }

    /// Blocks the backend until [`resume`](Self::resume), without an error; false if that is not
    /// supported.
    fn stall(&mut self) -> bool {
        false
    }

    /// Unblocks the backend. Pending work continues.
    fn resume(&mut self) {}
}
