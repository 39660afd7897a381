//! Watches the keys that requests without a principal share with the program, on a server with `Routes::principal`.
//!
//! They cannot get a scope of their own: journals have their answers without one, so a retry would run again. A
//! recorded principal proves that a call is the program's, so its answer is withheld. Any other call may be the
//! request's own.

use std::collections::VecDeque;

use catga_core::saga::CATEGORY;
use catga_core::{Fault, Offset, Position, RecordedEvent, StreamName};
use catga_runtime::Node;
use parking_lot::Mutex;
use uuid::Uuid;
use uuid::fmt::Hyphenated;
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

use crate::auth::access::Access;
use crate::auth::exposures::Exposure;

const GUEST_KEYS_MAX: usize = 4096;

/// The length from which a token counts as random.
const TOKEN_BYTES_MIN: usize = 20;

/// The hashes of the last guessable keys that a request was the first to use. Its retries are no finding.
#[derive(Default)]
pub(crate) struct GuestKeys(Mutex<VecDeque<u64>>);

/// The key of a request without a principal.
pub(crate) struct SharedKey<'a> {
    pub(crate) node: &'a Node,
    pub(crate) access: &'a Access,
    pub(crate) command: &'static str,
    pub(crate) key: &'a str,
}

impl SharedKey<'_> {
    /// Notes a new saga before its call, since a retry may come while the call waits.
    pub(crate) async fn before_saga(&self) -> Result<(), Fault> {
        if is_guessable(self.key) && self.start_of_saga().await?.is_none() {
            self.note_first_use();
        }
        Ok(())
    }

    /// True if the request may have the answer of the saga.
    pub(crate) async fn admits_to_saga(&self) -> Result<bool, Fault> {
        Ok(self.admits(self.start_of_saga().await?.as_ref()))
    }

    /// True if the request may have the answer at `recorded`. The node was at `arrival` before the call.
    pub(crate) async fn admits_to_answer(
        &self,
        recorded: Position,
        arrival: Offset,
    ) -> Result<bool, Fault> {
        // That proves no first use: the node may lag, or the program's call may have been running.
        if recorded.offset > arrival {
            self.note_first_use();
        }
        let (mut previous, mut next) = (recorded, recorded);
        previous.offset = Offset(recorded.offset.0.saturating_sub(1));
        next.offset = recorded.offset.next();
        // Backwards, since only that waits for a place that the node has not applied.
        let events = self.node.events().all_tenants();
        let page = events.after(previous).before(next).backwards().page(1).await?;
        Ok(self.admits(page.events.first()))
    }

    async fn start_of_saga(&self) -> Result<Option<RecordedEvent>, Fault> {
        let stream = StreamName::new(CATEGORY, &(self.command, self.key));
        Ok(self.node.events().all_tenants().stream_named(stream).page(1).await?.events.pop())
    }

    /// Decides by an event of the recorded call.
    fn admits(&self, first: Option<&RecordedEvent>) -> bool {
        if first.and_then(|it| it.meta.principal.as_deref()).is_some_and(|it| !it.is_empty()) {
            return false;
        }
        if is_guessable(self.key) && !self.access.guest_keys.0.lock().contains(&self.hash()) {
            self.access.report(Exposure::Key(self.command));
        }
        true
    }

    fn note_first_use(&self) {
        if is_guessable(self.key) {
            let mut keys = self.access.guest_keys.0.lock();
            keys.truncate(GUEST_KEYS_MAX - 1);
            keys.push_front(self.hash());
        }
    }

    fn hash(&self) -> u64 {
        xxh3_64_with_seed(self.key.as_bytes(), xxh3_64(self.command.as_bytes()))
    }
}

/// False if the key contains a UUID or a long token, such as a ULID or a key that the server has made.
fn is_guessable(key: &str) -> bool {
    let windows = |length| key.as_bytes().windows(length);
    !windows(Hyphenated::LENGTH).any(|part| Uuid::try_parse_ascii(part).is_ok())
        && !windows(TOKEN_BYTES_MIN).any(is_token)
}

/// True for letters and digits, and with `-` and `_` among them if they have mixed case, as a Nano ID has.
fn is_token(part: &[u8]) -> bool {
    let cases = part.iter().filter(|it| it.is_ascii_alphabetic()).map(u8::is_ascii_uppercase);
    let is_mixed = cases.clone().zip(cases.skip(1)).filter(|(one, next)| one != next).count() >= 4;
    part.iter().all(|it| it.is_ascii_alphanumeric() || (is_mixed && b"-_".contains(it)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_random_token_may_have_dashes() {
        assert!(!is_guessable("q7XbT_m2LwR9e-KfZ0pHa"));
        assert!(is_guessable("INV-2026-12-customer-17"));
    }
}
