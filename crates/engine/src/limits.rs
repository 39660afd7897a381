/// The engine's retention limits for ids and idempotency keys.
///
/// Verdicts depend on them, so they must be the same on every node and never change for a journal. They are not
/// configurable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// How long an idempotency key is remembered unless its effect sets a retention, in milliseconds of journal time.
    pub key_retention_ms: u64,
    /// How long an id is kept below the low-water mark of its session, in milliseconds of journal time.
    pub kept_retention_ms: u64,
    /// The maximum number of ids that a session keeps below its low-water mark. At the limit the mark stops advancing.
    pub kept: usize,
}

const DAY_MS: u64 = 24 * 60 * 60 * 1000;

impl Default for Limits {
    fn default() -> Self {
        Self { key_retention_ms: DAY_MS, kept_retention_ms: DAY_MS, kept: 1024 }
    }
}
