//! Finds the sagas that new events must wake, without reading every wait on the stream of those events.
//!
//! Suppose a thousand sagas wait for `Closed` in one stream, and that stream gets other events all the time. Listing
//! the thousand wait records for each event would be slow. So the records of such a stream are listed once, and are
//! kept in memory, grouped by the names of the awaited events. Later waits are added when their `Planned` events appear
//! in the journal.
//!
//! The index may still have a wait that has ended. So it only selects candidates, and the wait record decides.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::ops::Bound;

use catga_journal::Journal;
use catga_vocabulary::{Boundary, Fault, Offset, RecordedEvent, StreamName};

use super::event_waits::{WaitRecord, prefix_of_waits, wait_key};
use crate::base::race::yield_now;
use crate::command::stored::{decode, read};
use crate::sagas::records::event::{PLANNED, SagaChange, SagaEvent, StepKind};
use crate::sagas::{PREFIX, SagaId};

/// A stream with at most this many wait records is not indexed, but listed again for its next events. Deleted records
/// count too, since a listing has to pass them.
const FEW_RECORDS: usize = 8;

/// The number of records that are read before other tasks get a turn.
const PAGE: usize = 256;

/// The index lasts for at least this many events, and is then dropped.
///
/// Without this limit, entries could stay forever: ended waits are removed only when their stream gets another event,
/// which may never come.
const AGE_MIN: usize = 16_384;

/// A large index lasts longer: for `longest_listing` times this many events. Rebuilding it then costs less than reading
/// those events did.
const AGE_PER_RECORD: usize = 4;

/// The waits on one stream, grouped by the names of the awaited events. The group with an empty list of names has the
/// waits whose names are not known yet.
type Waits = BTreeMap<Vec<String>, BTreeSet<Waiter>>;

/// A step that waits for an event. Waiters sort by saga, so the waits of one saga are adjacent.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Waiter {
    /// The name of the saga, `COMMAND/KEY[/PRINCIPAL]`.
    saga: String,
    step: u32,
}

/// The waits on the streams that have many of them. The caller must pass all events to the index, in order.
#[derive(Default)]
pub(super) struct WaitIndex {
    streams: HashMap<String, Waits>,
    /// Roughly how many records the longest listing of a stream had.
    longest_listing: usize,
    /// The number of events since the index was last empty.
    age: usize,
}

impl WaitIndex {
    /// Adds the new waits on indexed streams, from the `Planned` events among `events`. Drops the whole index instead
    /// if it has become too old.
    pub(super) fn add_planned(&mut self, events: &[RecordedEvent]) {
        self.age += events.len();
        let age_max = AGE_MIN.max(AGE_PER_RECORD * self.longest_listing);
        if self.age > age_max || self.streams.is_empty() {
            *self = Self::default();
            return;
        }

        let plans = events.iter().filter(|event| &*event.name == PLANNED);
        for RecordedEvent { meta, payload, .. } in plans {
            if let Some(saga) = meta.stream.as_str().strip_prefix(PREFIX)
                && let Ok(SagaEvent { step, change, .. }) = decode(&meta.stream, payload)
                && let Some(SagaChange::Planned(plan)) = change
                && plan.kind() == StepKind::Event
                && let Some(waits) = self.streams.get_mut(&plan.target)
            {
                add_unnamed(waits, saga, step);
            }
        }
    }

    /// Adds to `woken` the sagas that wait for one of the new `events` of `stream`. If the stream has ended, that is
    /// every saga that waits on it.
    ///
    /// `build` is the id of this node's executable, from [`build_of_waits`](super::event_waits::build_of_waits).
    pub(super) async fn find(
        &mut self,
        journal: &dyn Journal,
        build: u64,
        stream: &StreamName,
        events: &[&RecordedEvent],
        woken: &mut BTreeSet<String>,
    ) -> Result<(), Fault> {
        let (mut waits, is_indexed) = match self.streams.remove(stream.as_str()) {
            Some(waits) => (waits, true),
            None => self.list(journal, stream).await?,
        };
        let end = events.last().filter(|event| event.boundary() == Some(Boundary::End));
        let newest_by_name: BTreeMap<_, _> =
            events.iter().map(|event| (&*event.name, event.meta.position.offset)).collect();

        // An event from before a wait needs no wake-up, since a saga reads the stream after it has recorded its wait.
        let must_wake = |record: &WaitRecord, recorded_at: Offset| {
            end.is_some_and(|end| end.meta.position.offset > recorded_at)
                || newest_by_name
                    .iter()
                    .any(|(name, offset)| *offset > recorded_at && record.is_woken_by(name, build))
        };

        // The waits whose names are learned here. They join their groups after the loop, which borrows the groups.
        let mut newly_named = Vec::new();
        let mut reads = 0_usize;
        for (names, group) in waits.iter_mut() {
            let may_be_woken = end.is_some()
                || names.is_empty()
                || names.iter().any(|name| newest_by_name.contains_key(name.as_str()));
            if !may_be_woken {
                continue;
            }

            // The loop removes waiters from the group, so it looks up the next waiter each time.
            let mut from = Bound::Unbounded;
            while let Some(mut waiter) = group.range((from, Bound::Unbounded)).next().cloned() {
                let key = wait_key(stream.as_str(), waiter.step, &SagaId::named(&waiter.saga));
                match read::<WaitRecord>(journal, &key).await? {
                    // The wait has ended.
                    None => _ = group.remove(&waiter),
                    Some((offset, record)) if must_wake(&record, offset) => {
                        woken.insert(waiter.saga.clone());
                        // One wake-up is enough, so the loop continues after the last step of this saga.
                        waiter.step = u32::MAX;
                    }
                    // Move the wait to the group of its names, but only if this build has recorded them. Another build
                    // may call the event differently.
                    Some((_, record)) if names.is_empty() && record.build == Some(build) => {
                        if let Some(waiter) = group.take(&waiter) {
                            newly_named.push((record.names, waiter));
                        }
                    }
                    Some(_) => {}
                }
                from = Bound::Excluded(waiter);

                reads += 1;
                if reads.is_multiple_of(PAGE) {
                    yield_now().await;
                }
            }
        }

        if is_indexed && end.is_none() {
            for (names, waiter) in newly_named {
                waits.entry(names).or_default().insert(waiter);
            }
            self.streams.insert(stream.to_string(), waits);
        }
        Ok(())
    }

    /// Lists the recorded waits on `stream`. Also returns whether the stream has enough records to be indexed.
    async fn list(
        &mut self,
        journal: &dyn Journal,
        stream: &StreamName,
    ) -> Result<(Waits, bool), Fault> {
        let prefix = prefix_of_waits(stream.as_str());
        let mut waits = Waits::new();
        let mut page = journal.records(&prefix, &prefix, FEW_RECORDS).await?;
        let has_many_records = page.next.is_some();
        let mut listed = 0;
        loop {
            for (key, _) in &page.records {
                // The rest of the key is `STEP/SAGA`.
                if let Some((step, saga)) = key.as_str()[prefix.len()..].split_once('/')
                    && let Ok(step) = step.parse()
                {
                    add_unnamed(&mut waits, saga, step);
                }
            }
            self.longest_listing = self.longest_listing.max(listed);

            let Some(from) = page.next else { return Ok((waits, has_many_records)) };
            listed += PAGE;
            yield_now().await;
            page = journal.records(&prefix, &from, PAGE).await?;
        }
    }
}

/// Adds a wait whose record has not been read, so that the names of its events are unknown.
fn add_unnamed(waits: &mut Waits, saga: &str, step: u32) {
    waits.entry(Vec::new()).or_default().insert(Waiter { saga: saga.to_owned(), step });
}
