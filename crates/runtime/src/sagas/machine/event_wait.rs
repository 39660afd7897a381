//! Searches a stream for the event that one step of a saga waits for.
//!
//! It also finds out if the event can never come because the stream has ended, or if retention may have forgotten the
//! event. [`rounds`](super::rounds) decides whether the saga may take an event that is found here.
//!
//! # Events that a saga may miss
//!
//! Such a saga pauses before it acts without the event.
//!
//! | the event | is found in |
//! |---|---|
//! | was dropped with a future of the function | `Function::check_dropped_events` |
//! | was dropped with a child | [`dropped_children`](crate::sagas::waits::dropped_children) |
//! | may belong to another saga, or precedes a postponement | [`rounds`](super::rounds) |
//! | may be forgotten | this file |
//!
//! An operator then gives the saga the event, or lets it go on without. A wait with `.may_miss_events()` never pauses.

use catga_journal::{EventScan, KeptFrom};
use catga_vocabulary::{Boundary, Fault, FaultCode, Offset, RecordedEvent, StreamName, Timestamp};

use crate::base::context::{NodeContext, last_event};
use crate::base::race::yield_now;
use crate::command::stored::read;
use crate::sagas::EventWaits;
use crate::sagas::records::event::{EventCursor, MissedEvents, Plan};
use crate::sagas::records::instance::Instance;
use crate::sagas::records::record::Blocker;
use crate::sagas::waits::event_waits::{WaitRecord, wait_key};
use crate::sagas::waits::searched::Search;

/// The number of events in the first read of a search. Each further read doubles it, up to [`READ_MAX`].
const READ_MIN: usize = 8;

/// The maximum number of events in one read.
const READ_MAX: usize = 1024;
const ACCEPT: &str = "; to deliver it, run `sagas accept`";

/// A step that waits for an event. If several steps of a saga wait for the same event, this is the first of them.
#[derive(Clone)]
pub(super) struct EventWait<'a> {
    pub(super) node: &'a NodeContext,
    /// What the waits of all sagas on this node share.
    pub(super) event_waits: &'a EventWaits,
    pub(super) saga: &'a Instance,
    pub(super) step: u32,
    pub(super) stream: StreamName,
    /// True for an event of the awaited type.
    pub(super) matches: fn(&RecordedEvent) -> bool,
    /// The wait sees only the events after this position. Usually it is the last matching event that the saga received.
    pub(super) cursor: EventCursor,
    /// True if the program lets the wait go on without an event that is in doubt.
    pub(super) may_miss_events: bool,
}

/// What a wait finds in its stream.
#[allow(
    clippy::large_enum_variant,
    reason = "it is only returned, and most searches find an event"
)]
pub(super) enum NextEvent {
    Found(RecordedEvent),
    /// The saga must pause, since it is unclear whether an event is meant for it.
    InDoubt(Box<Blocker>),
    Absent,
}

/// The end of an awaited stream.
pub(super) struct StreamEnd {
    /// The offset of the stream's last event.
    pub(super) offset: Offset,
    /// The time of that event.
    pub(super) at: Timestamp,
    /// The fault with which the wait ends.
    pub(super) fault: Fault,
}

impl EventWait<'_> {
    pub(super) fn plan(&self) -> &Plan {
        &self.saga.history.step(self.step).plan
    }

    /// A key that is equal for all waits for the same type of event in the same stream.
    pub(super) fn search_key(&self) -> Search {
        Search { stream: self.stream.clone(), matcher: self.matches as usize }
    }

    /// Returns the first matching event after the cursor. It searches at least up to the offset `end`.
    pub(super) async fn find(&self, end: Offset) -> Result<Option<RecordedEvent>, Fault> {
        let journal = &*self.node.journal;
        let searched = &self.event_waits.searched;
        let mut scan = EventScan::default();
        scan.stream = Some(self.stream.clone());
        scan.after_version = self.cursor.version;
        scan.at = Offset(self.cursor.offset.saturating_sub(1));

        // Long searches of a stream take turns. A later one can then skip what an earlier one has searched in vain.
        let may_be_long = end.0.saturating_sub(scan.at.0) > READ_MAX as u64;
        let _turn = if may_be_long { Some(searched.turn(&self.stream).await) } else { None };

        let mut limit = READ_MIN;
        // The version of the first event that this search has passed over.
        let mut first_passed = None;
        loop {
            // After the drain, `passed` has only the events before the match.
            let mut passed = journal.scan(&mut scan, limit).await?;
            let match_index = passed.iter().position(self.matches);
            let found = match_index.and_then(|index| passed.drain(index..).next());
            first_passed = first_passed.or(passed.first().map(|event| event.meta.version));
            limit = READ_MAX.min(2 * limit);
            let is_done = found.is_some() || scan.at >= end;

            // Note a stretch without a match in `searched`, so that other waits can skip it. A stretch of fewer than
            // `READ_MIN` events is not noted, since skipping it would save no read.
            if let Some(first_version) = first_passed
                && let Some(last) = passed.last()
                && last.meta.version + 1 >= first_version + READ_MIN as u64
            {
                let last = EventCursor::of(&last.meta);
                let known_upto = searched.add(self.search_key(), first_version, last);
                // If another wait has searched further, continue from there.
                if known_upto.version > last.version {
                    scan.at = Offset(known_upto.offset - 1);
                    scan.index = None;
                    scan.after_version = known_upto.version;
                    limit = READ_MIN;
                }
            }

            if is_done {
                return Ok(found);
            }
            yield_now().await;
        }
    }

    /// The end of the awaited stream. `None` unless the stream has ended at the offset `end` or before.
    pub(super) async fn stream_end(&self, end: Offset) -> Result<Option<StreamEnd>, Fault> {
        let journal = &*self.node.journal;
        let stream = &self.stream;

        let last = last_event(journal, stream).await?;
        let ending = last.filter(|event| event.boundary() == Some(Boundary::End));
        let place = ending.map(|event| (event.meta.position.offset, event.meta.at));
        let Some((offset, at)) = place else { return Ok(None) };
        // Ignore a stream end that lies after the offset `end`. The search stopped there, so the awaited event may
        // still lie in between.
        if offset > end {
            return Ok(None);
        }

        let (code, what) = if self.gap().await?.is_some() {
            (FaultCode::Forgotten, "has ended, and its earlier events are forgotten")
        } else {
            (FaultCode::StreamEnded, "has ended without the awaited event")
        };
        let fault = Fault::new(code, format!("stream {stream} {what}"));
        Ok(Some(StreamEnd { offset, at, fault }))
    }

    /// The events that might have matched, if they were forgotten before the wait was recorded.
    ///
    /// That cannot happen afterwards, since a recorded wait keeps retention from forgetting its events.
    pub(super) async fn forgotten_before_wait(&self) -> Result<Option<MissedEvents>, Fault> {
        // The usual case, which needs no read: all forgotten events of the journal lie before the cursor.
        if self.node.journal.forgotten_upto().0 < self.cursor.offset.max(1) {
            return Ok(None);
        }
        let Some((forgotten_at, kept)) = self.gap().await? else { return Ok(None) };

        let key = wait_key(self.stream.as_str(), self.step, &self.saga.id);
        let record = read::<WaitRecord>(&*self.node.journal, &key).await?;
        let waits_since = record.map(|(offset, record)| record.since.unwrap_or(offset.0));
        let is_late = waits_since.is_none_or(|since| since > forgotten_at.0);

        let last = EventCursor { offset: kept.offset.0, version: kept.version - 1 };
        Ok(is_late.then_some(MissedEvents { first: None, last }))
    }

    /// If retention has forgotten some of the stream's events after the cursor, returns the offset of the effect that
    /// did so, and the first event that it has kept.
    async fn gap(&self) -> Result<Option<(Offset, KeptFrom)>, Fault> {
        let Some(mark) = self.node.journal.record(&KeptFrom::key(&self.stream)).await? else {
            return Ok(None);
        };
        let kept = KeptFrom::decode(&mark.value).filter(|kept| {
            kept.offset.0 >= self.cursor.offset && kept.version > self.cursor.version + 1
        });
        Ok(kept.map(|kept| (mark.offset, kept)))
    }

    /// The blocker for a wait that may miss `events`. `None` if the wait goes on without them.
    ///
    /// `why` has the cause, and what a program writes to remove it.
    #[cold]
    pub(super) fn may_miss(&self, events: MissedEvents, why: &str) -> Option<Box<Blocker>> {
        if self.may_miss_events {
            return None;
        }
        let label = self.plan().label();
        let stream = &self.stream;
        if !self.saga.history.began.is_strict {
            tracing::warn!(saga = %self.saga.id, %stream, "step `{label}` may miss an event, since {why}");
            return None;
        }

        let last = events.last.version;
        let (accept, versions) = match events.first.map(|first| first.version) {
            Some(first) if first == last => (ACCEPT, format!("version {last}")),
            Some(first) => (ACCEPT, format!("versions {first} to {last}")),
            None => ("", format!("versions up to {last}")),
        };
        let reason = format!(
            "step `{label}` may miss an event, since {why}; to go on without it, write `.may_miss_events()` on the \
             wait or run `sagas skip`{accept}: {versions} of {stream}"
        );
        Some(Box::new(Blocker::by_event(reason).missing(self.step, events)))
    }
}
