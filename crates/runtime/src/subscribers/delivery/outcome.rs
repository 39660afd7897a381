//! How an attempt to deliver an event can end, and how an [ownership epoch](super::ownership_epoch) can end.

use catga_core::Fault;

use super::target::DeliveryError;
use crate::base::work_error::WorkError;

/// The result of one attempt to deliver an event.
pub(crate) enum DeliveryOutcome {
    Delivered,
    /// The attempt takes long, and continues in a task beside the deliveries of other streams.
    Running,
    Failed(DeliveryError),
}

/// The failure with which an event is put into the queue, or stays there.
pub(super) struct LastFailure {
    pub(super) error: WorkError,
    /// True if the event keeps its remaining attempts. Otherwise it is a dead letter at once.
    pub(super) is_transient: bool,
}

impl LastFailure {
    pub(super) fn transient(error: WorkError) -> Self {
        Self { error, is_transient: true }
    }

    pub(super) fn permanent(error: WorkError) -> Self {
        Self { error, is_transient: false }
    }
}

/// Why an owner stops delivering. [`owner`](super::owner) says what follows each reason.
#[derive(Debug)]
pub(crate) enum StopReason {
    /// The node drains, or an operator [interrupts](super::interruption) the subscriber.
    Draining,
    /// The subscriber may have another owner now.
    LeadershipChanged,
    /// The record of the cursor has changed since this owner read it. Either another owner has written it, or an effect
    /// of this owner has counted after its outcome was in doubt.
    Fenced,
    /// This owner tried to record the first cursor of a new subscriber, and another node was faster.
    BegunElsewhere,
    JournalClosed,
    /// A read or an effect failed, or the outcome of an effect is unknown.
    Failed(Fault),
}

impl From<Fault> for StopReason {
    fn from(fault: Fault) -> Self {
        Self::Failed(fault)
    }
}
