//! The trait by which a part of a node adds to its health and to its fill levels, and takes part in its shutdown.
//!
//! Each feature implements [`Part`] in its own folder, and `node/parts.rs` lists the parts. [`of_context`] has the parts
//! that every node has, such as its journal.

mod of_context;

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use catga_host::BoxFuture;
use catga_journal::FillLevel;

use crate::Finding;
use crate::base::context::NodeContext;

/// A part of a running node. It implements only the methods that concern it.
pub(crate) trait Part: Send + Sync {
    /// Adds its problems that do not keep the node from serving. It must not block.
    fn findings(&self, _node: &NodeContext, _found: &mut Vec<Finding>) {}

    /// Adds the fill levels of its bounded tables and queues.
    fn held(&self, _levels: &mut Vec<FillLevel>) {}

    /// Begins its work in `phase` of a shutdown. If it returns a future, the next part waits until that is ready.
    fn stop<'a>(&'a self, _phase: Phase, _shutdown: &'a Shutdown<'a>) -> Stopping<'a> {
        None
    }
}

/// The work of one part in one phase of a shutdown.
pub(crate) type Stopping<'a> = Option<BoxFuture<'a, ()>>;

/// The phases of a shutdown, in their order. The rows without a phase are steps of the node itself.
///
/// | phase | what happens | time limit |
/// |---|---|---|
/// | `StopExports` | other applications are refused, and their running calls end | a `drain_wait` of its own |
/// | | the node rejects new calls, and `drain_wait` begins | |
/// | `FinishDeliveries` | the subscribers that may call a saga end, while the scheduler drains | `drain_wait` |
/// | `FinishCommands` | the commands in flight end | the rest of `drain_wait` |
/// | | the node rejects the commands of its peers | |
/// | `Release` | the leases are released, and then the leadership | that of each part |
/// | `FinishNodeDeliveries` | the subscribers with `each = "node"` end | the rest of `drain_wait` |
/// | `CloseAdmission` | the commands that those have sent end | the rest of `drain_wait` |
/// | | the listener closes, and all tasks are aborted | 5 s |
/// | `Flush` | the last responses, erasures and cursors leave the process | that of each part |
/// | `Close` | the projections write checkpoints, the tables close, and the supervisor ends | that of each part |
/// | | the journal closes | |
///
/// If `drain_wait` ends in `FinishDeliveries` or `FinishNodeDeliveries`, the phase after it is skipped.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Phase {
    StopExports,
    FinishDeliveries,
    FinishCommands,
    Release,
    FinishNodeDeliveries,
    CloseAdmission,
    Flush,
    Close,
}

/// One shutdown of a node.
pub(crate) struct Shutdown<'a> {
    pub(crate) node: &'a NodeContext,
    /// The end of `drain_wait`, on the clock of the host.
    until: Duration,
    /// False once a call or a delivery has been cut short.
    is_complete: AtomicBool,
}

impl<'a> Shutdown<'a> {
    /// Begins a `drain_wait`.
    pub(crate) fn new(node: &'a NodeContext) -> Self {
        let until = node.host.now().saturating_add(node.limits.drain_wait);
        Self { node, until, is_complete: AtomicBool::new(true) }
    }

    /// Begins `drain_wait` again.
    pub(crate) fn restart_wait(&mut self) {
        self.until = self.node.host.now().saturating_add(self.node.limits.drain_wait);
    }

    /// The rest of `drain_wait`.
    pub(crate) fn time_left(&self) -> Duration {
        self.until.saturating_sub(self.node.host.now())
    }

    /// Notes that some work in flight has not completed, so that [`Node::shutdown`](crate::Node::shutdown) says so.
    pub(crate) fn note_incomplete(&self) {
        self.is_complete.store(false, Ordering::Relaxed);
    }

    pub(crate) fn is_complete(&self) -> bool {
        self.is_complete.load(Ordering::Relaxed)
    }
}

impl<P: Part + ?Sized> Part for &P {
    fn findings(&self, node: &NodeContext, found: &mut Vec<Finding>) {
        P::findings(self, node, found);
    }

    fn held(&self, levels: &mut Vec<FillLevel>) {
        P::held(self, levels);
    }

    fn stop<'a>(&'a self, phase: Phase, shutdown: &'a Shutdown<'a>) -> Stopping<'a> {
        P::stop(self, phase, shutdown)
    }
}

/// A part that only some nodes have.
impl<P: Part> Part for Option<P> {
    fn findings(&self, node: &NodeContext, found: &mut Vec<Finding>) {
        if let Some(part) = self {
            part.findings(node, found);
        }
    }

    fn held(&self, levels: &mut Vec<FillLevel>) {
        if let Some(part) = self {
            part.held(levels);
        }
    }

    fn stop<'a>(&'a self, phase: Phase, shutdown: &'a Shutdown<'a>) -> Stopping<'a> {
        self.as_ref()?.stop(phase, shutdown)
    }
}
