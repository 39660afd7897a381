//! Decides when a token may cause a refresh of the keys, and which refresh proves that its key does not exist.

use std::collections::HashMap;
use std::time::Duration;

use xxhash_rust::xxh3::xxh3_64;

/// The pause between refreshes that tokens cause, so that forged ones cannot flood the issuer.
pub(super) const REFRESH_PAUSE: Duration = Duration::from_secs(10);

/// The most unknown key ids that are remembered. At the limit all are forgotten, and their tokens get 503 once more.
const UNKNOWN_MAX: usize = 1024;

/// The refreshes that tokens have asked for. They have numbers from 1, and 0 is the read at the start.
#[derive(Default)]
pub(super) struct Refreshes {
    pub(super) last: u64,
    asked_at: Option<Duration>,
    /// By the hash of a key's id: the first refresh that begins after a token has named it.
    unknown: HashMap<u64, u64>,
}

impl Refreshes {
    /// The number of the refresh that must find the key `id` if the issuer has it.
    pub(super) fn deciding_refresh(&mut self, id: &str) -> u64 {
        if self.unknown.len() >= UNKNOWN_MAX {
            self.unknown.clear();
        }
        *self.unknown.entry(xxh3_64(id.as_bytes())).or_insert(self.last + 1)
    }

    /// Adds a refresh, unless the last one is too recent.
    pub(super) fn ask(&mut self, now: Duration) -> bool {
        let is_due = self.asked_at.is_none_or(|at| now.saturating_sub(at) >= REFRESH_PAUSE);
        if is_due {
            self.last += 1;
            self.asked_at = Some(now);
        }
        is_due
    }
}
