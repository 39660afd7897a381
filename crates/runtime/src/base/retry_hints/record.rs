//! The stored form of [`RetryHints`]: an optional field beside the text of the last error, for example in a job's
//! record.
//!
//! If a stored record lacks that field, the hints are parsed from the text instead.

use std::time::Duration;

use catga_vocabulary::FaultCode;
use prost::Message;

use super::{Reason, RetryHints};

/// [`RetryHints`] as a protobuf message. An empty message means an ordinary failure, whereas an absent message means
/// that the hints must be parsed from the error's text.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct RetryHintsRecord {
    /// The code of the fault as text; empty without a fault.
    #[prost(string, tag = "1")]
    code: String,
    #[prost(uint32, tag = "2")]
    wait_ms: u32,
    /// The number of a [`Reason`]; zero without one.
    #[prost(uint32, tag = "3")]
    reason: u32,
}

impl Reason {
    pub(super) const ALL: [Self; 5] =
        [Self::CalleeAtWork, Self::Queued, Self::TimedOut, Self::MissedDeadline, Self::Io];
}

impl RetryHints {
    /// The hints of a stored `error`: from `record` if there is one, and otherwise from the text. A code or a reason
    /// that only a later build knows becomes `None`.
    pub(crate) fn of_record(record: Option<&RetryHintsRecord>, error: &str) -> Self {
        let Some(record) = record else { return Self::from_text(error) };
        let code = FaultCode::parse(&record.code);
        let reason = Reason::ALL.into_iter().find(|reason| *reason as u32 == record.reason);
        Self { code, reason, wait_ms: 0 }.with_wait(Duration::from_millis(record.wait_ms.into()))
    }
}

impl From<RetryHints> for RetryHintsRecord {
    fn from(hints: RetryHints) -> Self {
        Self {
            code: hints.code.map(FaultCode::as_str).unwrap_or_default().to_owned(),
            wait_ms: hints.wait_ms,
            reason: hints.reason.map_or(0, |reason| reason as u32),
        }
    }
}
