//! Decides which saga gets an event when the same work is repeated.
//!
//! Suppose a command sends itself each month, and begins a saga that waits for a payment. February's saga must not take
//! January's payment again. But it must get a payment that came before February and that no other saga has received.
//!
//! - A *chain* is all work that goes back to one first cause: here, the jobs and the sagas of all months.
//! - Each repetition begins a *round* of the chain. An event from before a saga's round is *early* for that saga.
//! - A *family* is a saga without a parent, with its descendants. It counts as one receiver of events.
//! - The sagas that one transaction has scheduled for different times, such as in 1, 3 and 7 days, are one round. So
//!   all of them get the same event.
//!
//! A saga gets an early event only if no other family of its chain has received it. Three sources show which events
//! were received:
//!
//! | source | knows the events of |
//! |---|---|
//! | [receipts](crate::sagas::waits::receipts) in the journal | all rounds |
//! | the recorded results of steps | the sagas that an earlier release has run, which left few receipts |
//! | [`Claims`] in memory, in this file | the sagas that ask at the same time, before their results are recorded |
//!
//! [`next_event`] applies the rule. [`result_search`] searches the recorded results, with the cache in
//! [`result_index`]. [`before_start`] finds the earlier events for a saga whose chain began in another application.
//! [`postponed`] finds the events that are in doubt because the saga's work item was postponed.

mod before_start;
mod next_event;
mod postponed;
mod result_index;
mod result_search;

use std::collections::BTreeMap;
use std::sync::Arc;

use catga_vocabulary::{Offset, RecordedEvent, payload_hash};
use parking_lot::Mutex;

use self::result_index::ResultIndex;
use crate::command::jobs::Chain;
use crate::sagas::records::event::EventCursor;
use crate::sagas::records::instance::Instance;
use crate::sagas::waits::searched::Search;

/// The maximum number of claims, and of entries in [`Claims::last_taken`]. Beyond it, older ones are dropped.
const KEPT_MAX: usize = 16_384;

/// Remembers which events this node has offered to the sagas of each chain. A *claim* notes which family was offered an
/// event first.
#[derive(Debug, Default)]
pub(crate) struct Claims {
    /// The first claim on each event.
    offered: Mutex<ClaimGenerations>,
    /// For each chain and awaited event type, the last event that the chain is known to have received. A new round
    /// begins its search there, and so does not check the events of all rounds before it.
    last_taken: Mutex<BTreeMap<(Chain, Search), EventCursor>>,
    /// For events up to this offset, the claims may be incomplete, so the receipt must be read instead. A saga may have
    /// received such an event under a former leader, or its claim may have been dropped since. If this is `None`, the
    /// next wait sets it.
    unclaimed_upto: Mutex<Option<Offset>>,
    /// The cache for searches of the recorded results. The outer lock is for replacing a full index, and the inner one
    /// for the searches that share it.
    results: Mutex<Arc<Mutex<ResultIndex>>>,
}

/// The claims, in two generations. Only the older one is ever dropped, so no claim is lost just after it was made.
#[derive(Debug, Default)]
struct ClaimGenerations {
    newer: BTreeMap<ClaimedEvent, Claim>,
    older: BTreeMap<ClaimedEvent, Claim>,
}

/// An event, as the sagas of one chain compete for it.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct ClaimedEvent {
    chain: Chain,
    offset: Offset,
    /// The index of the event within its effect.
    index: u32,
}

/// Which family was first offered an event.
#[derive(Clone, Copy, Debug)]
struct Claim {
    /// The hash of the family's name.
    family: u64,
    /// True if the event came before the round of that family.
    is_early: bool,
}

impl Claims {
    /// Claims `event` for the family of `saga`. `is_early` is true if the event came before the round of `saga`.
    ///
    /// Returns false if another family of `chain` has claimed the event first, and the event is early for at least one
    /// of the two families. An event that is early for neither goes to both.
    fn claim(&self, chain: Chain, saga: &Instance, event: &RecordedEvent, is_early: bool) -> bool {
        let family = payload_hash(saga.family().as_bytes());
        let mut offered = self.offered.lock();
        let ClaimGenerations { newer, older } = &mut *offered;

        // A claim of the older generation is copied to the newer one, so that it lasts while sagas ask for the event.
        let meta = &event.meta;
        let key = ClaimedEvent { chain, offset: meta.position.offset, index: meta.index };
        let older_or_own = older.get(&key).copied().unwrap_or(Claim { family, is_early });
        let first = *newer.entry(key).or_insert(older_or_own);

        if newer.len() >= KEPT_MAX / 2 {
            *older = std::mem::take(newer);
            // Claims were just dropped, so receipts must be read for all events up to now.
            *self.unclaimed_upto.lock() = None;
        }
        first.family == family || !(is_early || first.is_early)
    }

    /// Notes that a saga of `chain` has received `event`, so that later rounds begin their `search` after it.
    fn note_taken(&self, chain: Chain, search: Search, event: EventCursor) {
        let key = (chain, search);
        let mut last_taken = self.last_taken.lock();
        if last_taken.len() >= KEPT_MAX && !last_taken.contains_key(&key) {
            last_taken.pop_first();
        }
        last_taken.insert(key, event);
    }

    /// The index to use for one search of the recorded results.
    ///
    /// A full index is replaced instead of cleared, since a running search relies on the entries that it has seen.
    fn result_index(&self) -> Arc<Mutex<ResultIndex>> {
        let mut index = self.results.lock();
        if index.lock().is_full() {
            *index = Arc::default();
        }
        Arc::clone(&index)
    }
}
