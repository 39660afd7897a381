/// The number of idempotency keys that an engine remembers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RememberedKeys {
    /// All keys, including expired ones that are not removed yet.
    pub count: usize,
    /// Expired keys. The next entry removes at least as many of them as it can add.
    pub expired: usize,
    /// The milliseconds until the oldest key expires; zero if it has, or there is none.
    pub next_expiry_ms: u64,
}

impl RememberedKeys {
    /// True if one more key fits into a limit of `most`.
    pub const fn have_room(&self, most: usize) -> bool {
        self.count < most || self.expired > 0
    }

    /// The number of keys that have not expired.
    pub const fn current(&self) -> usize {
        self.count.saturating_sub(self.expired)
    }
}

/// The number of sessions, ids and keys that an engine remembers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Remembered {
    /// Open sessions.
    pub sessions: usize,
    /// Recorded ids from the low-water marks on.
    pub ids: usize,
    /// Kept ids below the low-water marks.
    pub kept: usize,
    /// Idempotency keys.
    pub keys: usize,
}
