//! [`Part`], the trait through which a component of a node reports its health problems, reports how full its bounded
//! tables and queues are, and joins in the node's shutdown.
//!
//! Each feature implements [`Part`] in its own folder, and `node/parts.rs` lists the parts. [`of_context`] implements
//! it for the parts in the node's context, such as the journal.

mod of_context;

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use catga_host::BoxFuture;
use catga_journal::FillLevel;

use crate::Finding;
use crate::base::context::NodeContext;

/// A part of a running node. It implements only the methods that concern it.
pub(crate) trait Part: Send + Sync {
    /// Adds this part's health problems to the list, but only those that do not keep the node from serving. Must not
    /// block.
    fn findings(&self, _node: &NodeContext, _found: &mut Vec<Finding>) {}

    /// Adds a [`FillLevel`] for each of this part's bounded tables and queues, which says how full it is.
    fn held(&self, _levels: &mut Vec<FillLevel>) {}

    /// Begins this part's work for one `phase` of a shutdown. If a future is returned, the node awaits it before it
    /// turns to the next part.
    fn stop<'a>(&'a self, _phase: Phase, _shutdown: &'a Shutdown<'a>) -> Stopping<'a> {
        None
    }
}

/// The work of one part in one phase of a shutdown; `None` if there is nothing to wait for.
pub(crate) type Stopping<'a> = Option<BoxFuture<'a, ()>>;

/// The phases of a shutdown, in their order. The rows without a phase are steps of the node itself. `drain_wait` is
/// `limits.drain_wait`, the time that work in flight gets to finish.
///
/// | phase | what happens | time limit |
/// |---|---|---|
/// | `StopExports` | new calls from other applications are refused; running ones finish | a separate `drain_wait` |
/// | | the node rejects new calls, and `drain_wait` begins | |
/// | `FinishDeliveries` | the running deliveries (see below), jobs and saga steps finish | `drain_wait` |
/// | `FinishCommands` | the commands in flight finish | the rest of `drain_wait` |
/// | | the node rejects the commands of its peers | |
/// | `Release` | the leases are released, and then the leadership | set by each part |
/// | `FinishNodeDeliveries` | the subscribers with `each = "node"` finish | the rest of `drain_wait` |
/// | `CloseAdmission` | the commands sent by those subscribers finish | the rest of `drain_wait` |
/// | | the listener closes, and all tasks are aborted | 5 s |
/// | `Flush` | the last responses are sent, and erasures and cursors are written | set by each part |
/// | `Close` | the projections write checkpoints, the tables close, and the supervisor ends | set by each part |
/// | | the journal closes | |
///
/// `FinishDeliveries` stops the cluster-wide subscribers. If the program has sagas, it also stops the `each = "node"`
/// subscribers that store a cursor. They stop this early because a delivery may still call a saga.
///
/// If `drain_wait` runs out during `FinishDeliveries`, `FinishCommands` is skipped. If it runs out during
/// `FinishNodeDeliveries`, `CloseAdmission` is skipped.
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
    /// When `drain_wait` runs out, on the clock of the host.
    until: Duration,
    /// False once a call or a delivery has been cut short.
    is_complete: AtomicBool,
}

impl<'a> Shutdown<'a> {
    /// Starts the `drain_wait` period now.
    pub(crate) fn new(node: &'a NodeContext) -> Self {
        let until = node.host.now().saturating_add(node.limits.drain_wait);
        Self { node, until, is_complete: AtomicBool::new(true) }
    }

    /// Starts a new `drain_wait` period now.
    pub(crate) fn restart_wait(&mut self) {
        self.until = self.node.host.now().saturating_add(self.node.limits.drain_wait);
    }

    /// The rest of `drain_wait`.
    pub(crate) fn time_left(&self) -> Duration {
        self.until.saturating_sub(self.node.host.now())
    }

    /// Notes that some work in flight has not completed. [`Node::shutdown`](crate::Node::shutdown) then returns false.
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
