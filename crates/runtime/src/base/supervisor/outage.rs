//! Which errors of an attempt are not the fault of its item.

use catga_core::FaultCode;

/// A failure of the node's own parts. It uses up no attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Outage {
    /// The journal, the leader or a view is unavailable. The item waits as long as that lasts.
    Unavailable,
    /// One item can cause this, and handlers return it too. So `limits.retry_period` limits the wait.
    Overload,
}

impl Outage {
    /// Background work knows an error by its text, which a fault begins with its code.
    pub(crate) fn of(error: &str) -> Option<Self> {
        match FaultCode::parse(error.split_once(": ")?.0)? {
            FaultCode::Starting
            | FaultCode::ShuttingDown
            | FaultCode::PositionNotReached
            | FaultCode::ProjectionQuarantined
            | FaultCode::HistoryDamaged
            | FaultCode::NotLeader
            | FaultCode::LogUnavailable
            | FaultCode::InDoubt
            | FaultCode::StorageFull
            | FaultCode::KeysExhausted
            | FaultCode::UpgradePending => Some(Self::Unavailable),
            FaultCode::Overloaded => Some(Self::Overload),
            _ => None,
        }
    }

    /// True if no item is given up for `error`, however long it lasts.
    pub(crate) fn is_awaited(error: &str) -> bool {
        Self::of(error) == Some(Self::Unavailable)
    }
}
