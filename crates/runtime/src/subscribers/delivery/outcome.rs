//! How an attempt to deliver an event can end, and why a node stops delivering a subscriber's events. Such a stop ends
//! the node's [ownership epoch](super::ownership_epoch).

use catga_vocabulary::Fault;

use super::target::DeliveryError;
use crate::base::work_error::WorkError;

/// The result of one attempt to deliver an event.
pub(crate) enum DeliveryOutcome {
    Delivered,
    /// The attempt takes long, and continues in a task beside the deliveries of other streams.
    Running,
    Failed(DeliveryError),
}

/// The latest failure of an event. The event then enters the queue of failed events, or stays there.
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

/// Why a subscriber's owner, the node that delivers its events, stops doing so. [`owner`](super::owner) says what
/// follows each reason.
#[derive(Debug)]
pub(crate) enum StopReason {
    /// The node drains, or an operator [interrupts](super::pause) the subscriber.
    Draining,
    /// The subscriber may have another owner now.
    LeadershipChanged,
    /// The cursor's record has changed since this owner read it. Either another owner has written it, or one of this
    /// owner's own effects, whose outcome was unknown, was committed after all.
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
