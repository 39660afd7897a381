//! The outcomes of a delivery and of an ownership epoch.

use catga_core::Fault;

/// The result of all attempts to deliver an event.
#[derive(Debug)]
pub(super) enum DeliveryOutcome {
    Delivered,
    /// All attempts failed.
    Failed {
        /// Includes the attempts of earlier deliveries.
        attempts: u32,
        error: String,
    },
    /// The attempts failed for so long that the remaining ones must not delay other streams.
    Deferred {
        attempts: u32,
        attempts_left: u32,
        error: String,
    },
    /// An attempt failed in a way that no further attempt can change.
    Permanent {
        attempts: u32,
        error: String,
    },
    /// The event cannot be decoded.
    Unreadable(String),
}

/// Why an owner stops delivering.
#[derive(Debug)]
pub(super) enum StopReason {
    /// The node drains.
    Draining,
    LeadershipChanged,
    /// The cursor's record has changed since it was read: by another owner, or by an effect of this owner
    /// that was in doubt.
    Fenced,
    JournalClosed,
    /// An effect failed, or its outcome is unknown.
    Failed(Fault),
}
