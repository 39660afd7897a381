//! The options with which a transaction has sent a row: a tenant, a delay, a name and a limit of concurrency.

use std::num::NonZeroU32;

use serde::Deserialize;

/// The options of a row, from its attribute [`CommandRow::OPTIONS`](crate::CommandRow::OPTIONS). An inbox records such
/// a row as a job with these options, unless it has only a tenant.
///
/// In a name or a key, `/` separates the parts: `remind/7` is the tuple `("remind", 7)`.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
// An option of a later release must not be ignored.
#[serde(rename_all = "camelCase", deny_unknown_fields)]
#[non_exhaustive]
pub struct RowOptions {
    /// When the row was sent, in milliseconds since 1970 by the clock of the database.
    pub sent_ms: u64,
    /// The delay from that time.
    pub after_ms: Option<u64>,
    /// The name of the job.
    pub named: Option<String>,
    /// The key and the limit of its concurrency.
    pub concurrency: Option<(String, NonZeroU32)>,
    /// The tenant for which the command acts.
    pub tenant: Option<String>,
}

impl RowOptions {
    /// Decodes the value of the attribute.
    ///
    /// # Errors
    /// When the JSON is invalid, or has an option that this release does not know.
    pub fn parse(json: &str) -> serde_json::Result<Self> {
        serde_json::from_str(json)
    }

    /// True if the row has a delay, a name or a limit, which only a job can follow.
    pub fn needs_send(&self) -> bool {
        self.after_ms.is_some() || self.named.is_some() || self.concurrency.is_some()
    }
}
