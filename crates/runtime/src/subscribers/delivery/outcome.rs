//! The outcomes of an attempt and of an ownership epoch.

use catga_core::Fault;

use super::target::DeliveryError;

/// The result of one attempt to deliver an event.
pub(crate) enum DeliveryOutcome {
    Delivered,
    /// The attempt takes long, and continues beside the deliveries of other streams.
    Running,
    Failed(DeliveryError),
}

/// Why an owner stops delivering.
#[derive(Debug)]
pub(crate) enum StopReason {
    /// The node drains, or an operator [interrupts](super::interruption) the subscriber.
    Draining,
    LeadershipChanged,
    /// The cursor's record has changed since it was read: by another owner, or by an effect of this owner
    /// that was in doubt.
    Fenced,
    /// Another node has just recorded the first cursor.
    BegunElsewhere,
    JournalClosed,
    /// An effect failed, or its outcome is unknown.
    Failed(Fault),
}

impl From<Fault> for StopReason {
    fn from(fault: Fault) -> Self {
        Self::Failed(fault)
    }
}
