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
//! [`EventWait::next_event`] applies the rule.
//!
//! # The search of results
//!
//! Earlier releases wrote no receipt for most events, so their `Completed` events are the only trace of what a saga has
//! received. The search of these is bounded, and retention may have forgotten them. So the answer can be "unknown".
//! [`result_index`] caches what the searches have read.
//!
//! # Events before the start
//!
//! An awaited event may have come before the start of a saga, but after its *cause*: the event or command in another
//! application that has led to the saga.
//!
//! Suppose a shop records an order and then calls a saga here, and the payment arrives before that call. The saga must
//! get the payment. The two journals have no common offsets, so [`RemoteCause::judge`] decides mainly by the wall
//! clock.
//!
//! # Postponed sagas
//!
//! A postponed saga pauses if the awaited event is the kind of event that has postponed it.
//!
//! A saga whose job was postponed gets the events since the cause of the first job, so a postponed reminder sees
//! an earlier payment. But suppose each heartbeat postpones a watchdog, whose saga then waits for the next heartbeat.
//! That saga must not get the earlier ones. A reminder that each partial payment postpones must, and to the runtime the
//! two programs look the same.

mod result_index;

use std::collections::BTreeMap;
use std::sync::Arc;

use catga_journal::{Filter, Journal, KeptFrom};
use catga_vocabulary::{Fault, Offset, RecordedEvent, payload_hash};
use parking_lot::Mutex;

use self::result_index::ResultIndex;
use super::event_wait::{EventWait, NextEvent};
use crate::base::race::yield_now;
use crate::command::admission::former_keys;
use crate::command::jobs::{Chain, EarlierEvent, RemoteCause};
use crate::command::stored::decode;
use crate::sagas::records::event::{
    ANSWERED, COMPLETED, EventCursor, MissedEvents, SagaChange, SagaEvent,
};
use crate::sagas::records::instance::Instance;
use crate::sagas::records::record::Blocker;
use crate::sagas::waits::receipts::{foreign_receipt, key_of_event, key_of_own_event, last_key};
use crate::sagas::waits::searched::Search;
use crate::sagas::{PREFIX, SagaId};

/// The maximum number of claims, and of entries in [`Claims::last_taken`]. Beyond it, older ones are dropped.
const KEPT_MAX: usize = 16_384;

/// Why a wait may miss an event.
const OF_FORGOTTEN_ROUND: &str =
    "another saga of its chain may have received it before Catga was upgraded";

/// The number of events in one read.
const PAGE: usize = 256;

/// The maximum number of reads in one search.
const PAGES_MAX: usize = 64;

/// Why a wait may miss an event.
const OF_OTHER_APPLICATION: &str =
    "a saga of another application may have received it, or it came just before the cause";

/// The number of events in one read.
const BACKWARD_PAGE: usize = 16;

/// Why a wait may miss an event, and how a program prevents that.
const POSTPONED: &str = "it came before the saga's job was postponed by such an event; call `tx.unsend` \
                                    before the new `tx.send` if earlier events do not count";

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

/// Whether another *family* (a saga without a parent, with its descendants) in the same chain has received an event.
enum TakenByOther {
    Yes,
    No,
    /// The journal no longer shows it, or the search would be too long.
    Unknown,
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

impl EventWait<'_> {
    /// The next event for this wait. It searches at least up to the offset `end`.
    pub(super) async fn next_event(&self, end: Offset) -> Result<NextEvent, Fault> {
        let saga = self.saga;
        let journal = &*self.node.journal;
        let cause = saga.history.began.cause.as_ref();
        let round = saga.chain();
        let round_start = round.as_ref().map_or(0, |round| round.start);
        let chain = round.map(|round| round.chain);

        if !saga.history.accepted_events.is_empty()
            && let Some(event) = Box::pin(self.accepted_event(end)).await?
        {
            return Ok(NextEvent::Found(event));
        }

        // Search with a clone of this wait, so that its cursor can move.
        let mut wait = self.clone();

        // Look at early events only if the cursor is not past the round's start. It is past once the saga has received
        // an event from within its round.
        if self.cursor.offset <= round_start {
            if let Some(remote_cause) = cause.and_then(|cause| cause.remote.as_deref()) {
                let start = Offset(round_start);
                let earlier = Box::pin(self.event_before_start(remote_cause, start)).await?;
                if !matches!(earlier, NextEvent::Absent) {
                    return Ok(earlier);
                }
                wait.cursor.offset = round_start;
            }
            // Only a later round has early events: the first round begins with its chain.
            if let Some(chain) = chain
                && chain.offset < round_start
            {
                let last_receipt = last_key(chain, self.plan());
                let receipt = Box::pin(foreign_receipt(saga, journal, last_receipt)).await?;
                wait.cursor = self.cursor_in_later_round(chain, round_start, receipt);
            }
        }

        // Up to the offset `unclaimed_upto`, the claims may be incomplete, so receipts must be read. If it is unset,
        // set it now, even if this wait finds nothing. Later events then need no such read.
        self.event_waits.claims.unclaimed_upto.lock().get_or_insert(journal.applied().get());

        wait.first_untaken(chain, round_start, end).await
    }

    /// The next event, if an operator has decided that the saga gets it.
    async fn accepted_event(&self, end: Offset) -> Result<Option<RecordedEvent>, Fault> {
        let plan = self.plan();
        let accepted = self.saga.history.accepted_events.get(&plan.cursor_name(&plan.operation));
        let Some(&last) = accepted.filter(|last| **last > self.cursor.version) else {
            return Ok(None);
        };
        Ok(self.find(end).await?.filter(|event| event.meta.version <= last))
    }

    /// The first event after the cursor that no other saga of `chain` has received. It moves the cursor.
    async fn first_untaken(
        &mut self,
        chain: Option<Chain>,
        round_start: u64,
        end: Offset,
    ) -> Result<NextEvent, Fault> {
        let saga = self.saga;
        let journal = &*self.node.journal;
        let claims = &self.event_waits.claims;
        let cause = saga.history.began.cause.as_ref();

        while let Some(event) = self.find(end).await? {
            // A saga without a chain competes with no other saga.
            let Some((chain, cause)) = chain.zip(cause) else { return Ok(NextEvent::Found(event)) };
            self.cursor = EventCursor::of(&event.meta);

            // If the chain passes through another application, skip an event that a saga there has received.
            if let Some(remote_cause) = &cause.remote {
                if Box::pin(remote_cause.got.has(journal, &event)).await? {
                    continue;
                }
                if self.is_late_copy(remote_cause, &event) {
                    match self.may_miss(MissedEvents::only(self.cursor), OF_OTHER_APPLICATION) {
                        Some(blocker) => return Ok(NextEvent::InDoubt(blocker)),
                        None => continue,
                    }
                }
            }

            let is_early = self.cursor.offset < round_start;
            let applied = journal.applied().get();
            let unclaimed_upto = *claims.unclaimed_upto.lock().get_or_insert(applied);
            let taken = if is_early {
                Box::pin(self.check_early_event(chain, &event.name)).await?
            } else if self.cursor.offset < unclaimed_upto.0 {
                // The saga gets an event of its own round, unless a later round has taken it as an early event.
                let key = key_of_event(chain, self.plan(), self.cursor.version);
                let receipt = Box::pin(foreign_receipt(saga, journal, key)).await?;
                if receipt.is_some() { TakenByOther::Yes } else { TakenByOther::No }
            } else {
                // Read no receipt for an event this recent. If another saga has taken it, `claim` below finds that out.
                TakenByOther::No
            };

            let is_untaken = matches!(taken, TakenByOther::No);
            let blocker = if is_untaken
                && cause.is_postponed()
                && let Some(missed) = Box::pin(self.before_postponement(&event)).await?
            {
                self.cursor = missed.last;
                self.may_miss(missed, POSTPONED)
            } else if is_untaken && claims.claim(chain, saga, &event, is_early) {
                return Ok(NextEvent::Found(event));
            } else {
                self.pass_over(chain, round_start, taken)
            };
            if let Some(blocker) = blocker {
                return Ok(NextEvent::InDoubt(blocker));
            }
        }
        Ok(NextEvent::Absent)
    }

    /// Finds out whether another family of `chain` has received the early event at the cursor.
    async fn check_early_event(
        &self,
        chain: Chain,
        event_name: &str,
    ) -> Result<TakenByOther, Fault> {
        let journal = &*self.node.journal;
        let plan = self.plan();
        let version = self.cursor.version;
        for key in [key_of_own_event(chain, plan, version), key_of_event(chain, plan, version)] {
            if foreign_receipt(self.saga, journal, key).await?.is_some() {
                return Ok(TakenByOther::Yes);
            }
        }

        // Earlier releases wrote no receipt for most events.
        let upgraded_at = former_keys::marked_at(journal).await?;
        let upgraded_at = upgraded_at.unwrap_or_else(|| journal.applied().get());
        if self.cursor.offset > upgraded_at.0 {
            return Ok(TakenByOther::No);
        }
        self.search_results(chain, event_name, upgraded_at).await
    }

    /// Passes over the event at the cursor, which another saga of `chain` has received, may have received, or has
    /// claimed. Returns a blocker if this saga may need the event.
    fn pass_over(
        &mut self,
        chain: Chain,
        round_start: u64,
        taken: TakenByOther,
    ) -> Option<Box<Blocker>> {
        let missed = MissedEvents::only(self.cursor);
        let is_early = self.cursor.offset < round_start;
        match taken {
            // This is the normal case for the event of an earlier round.
            TakenByOther::Yes if is_early => {
                self.event_waits.claims.note_taken(chain, self.search_key(), self.cursor);
                None
            }
            // A later round has taken an event of this saga's round, or another saga has won the claim.
            TakenByOther::Yes | TakenByOther::No => {
                self.may_miss(missed, "another saga of its chain has asked for it first")
            }
            // A wait that goes on skips all remaining early events, rather than risk taking one that another saga has
            // received.
            TakenByOther::Unknown => {
                self.cursor.offset = round_start;
                self.may_miss(missed, OF_FORGOTTEN_ROUND)
            }
        }
    }

    /// The cursor at which a saga of a later round begins to search: after the last event that `chain` is known to have
    /// received, or else at the beginning of the chain.
    ///
    /// `receipt` is the last received event according to the journal. The cache `last_taken` may know of a later one.
    fn cursor_in_later_round(
        &self,
        chain: Chain,
        round_start: u64,
        receipt: Option<EventCursor>,
    ) -> EventCursor {
        // Begin after the event that began the chain, which no saga of the chain gets.
        let version = self.cursor.version.max(chain.version_in(self.stream.as_str()));

        let claims = &self.event_waits.claims;
        let cached = claims.last_taken.lock().get(&(chain, self.search_key())).copied();
        let last_taken = receipt.into_iter().chain(cached).max_by_key(|taken| taken.version);

        match last_taken.filter(|taken| taken.version > version) {
            Some(taken) if taken.offset < round_start => taken,
            // The chain is past all early events. The events of the saga's own round are still checked one by one.
            Some(_) => EventCursor { offset: round_start, version },
            None => EventCursor { offset: chain.offset, version },
        }
    }

    /// True if `event` was copied from another application, and the original happened before the saga's round. The copy
    /// may arrive after the round has begun, so its offset does not show that it is early.
    fn is_late_copy(&self, cause: &RemoteCause, event: &RecordedEvent) -> bool {
        cause.precedes_round(event) && self.node.copied.source_of(self.stream.category()).is_some()
    }

    /// Finds out whether another family of `chain` has received the event at this wait's cursor. `event_name` is that
    /// event's name. The search reads the results from that event up to the offset `end`.
    async fn search_results(
        &self,
        chain: Chain,
        event_name: &str,
        end: Offset,
    ) -> Result<TakenByOther, Fault> {
        let index = self.event_waits.claims.result_index();
        let journal = &*self.node.journal;
        let saga = self.saga;
        let plan = self.plan();

        let mut after = Offset(self.cursor.offset);
        for _ in 0..PAGES_MAX {
            after = index.lock().skip_read(self.cursor, after);
            let page = journal.page(after, &Filter::Names(&[COMPLETED]), PAGE).await?;

            for RecordedEvent { meta, payload, .. } in &page.events {
                let change = decode::<SagaEvent>(&meta.stream, payload)?.change;
                let Some(SagaChange::Completed(result)) = change else { continue };
                let Some(received) = result.event else { continue };
                index.lock().add(received, meta.position.offset);

                if received == self.cursor
                    && let Some(name) = meta.stream.as_str().strip_prefix(PREFIX)
                    && let Some(other) = Instance::load(journal, &SagaId::named(name)).await?
                    && other.chain().is_some_and(|round| round.chain == chain)
                    && other.family() != saga.family()
                {
                    // A result has only the offset and the version of its event, and one effect may have events of the
                    // same version in several streams. The other saga's cursor shows whether it was this stream.
                    let other_cursor =
                        other.event_cursor(journal, plan, &[event_name, &plan.operation]).await?;
                    if other_cursor.version >= self.cursor.version {
                        return Ok(TakenByOther::Yes);
                    }
                    // The cursor that was just read may be too old: the other saga has stored its cursors in separate
                    // records, and those are removed when it ends.
                    if other.history.has_stored_cursors {
                        return Ok(TakenByOther::Unknown);
                    }
                }
            }

            index.lock().read.add(after, page.upto);
            after = page.upto;

            // At `end`, the search has found no other receiver. But retention may have forgotten the result of one.
            if after >= end {
                let is_unknown = self.may_be_in_forgotten_result(journal, &index, after).await?;
                return Ok(if is_unknown { TakenByOther::Unknown } else { TakenByOther::No });
            }
            yield_now().await;
        }
        Ok(TakenByOther::Unknown)
    }

    /// True if a saga may have received the event at the cursor, and retention has since forgotten that saga's steps.
    ///
    /// `index` must have the results from that event up to `read_upto`.
    async fn may_be_in_forgotten_result(
        &self,
        journal: &dyn Journal,
        index: &Mutex<ResultIndex>,
        read_upto: Offset,
    ) -> Result<bool, Fault> {
        let after = index.lock().skip_complete(self.cursor);
        let upto = journal.forgotten_upto();

        // First check whether any saga's steps were forgotten at all. `has_forgotten` alone would be too pessimistic:
        // it counts each compacted event, of any stream, as a possible result.
        if !may_have_forgotten_saga(journal, after, upto).await? {
            index.lock().complete.add(after, read_upto);
            return Ok(false);
        }

        let may_have_event = |forgotten: &RecordedEvent| {
            &*forgotten.name == COMPLETED
                && match SagaEvent::of(forgotten).map(|event| event.change) {
                    Ok(Some(SagaChange::Completed(result))) => result.event == Some(self.cursor),
                    // A result that cannot be decoded may have any event.
                    _ => true,
                }
        };
        journal.has_forgotten((after, upto), &may_have_event).await
    }

    /// The oldest awaited event that lies before the offset `start` and follows `cause`.
    ///
    /// An event is in doubt if it is unclear whether it is meant for this saga. The events before it never count.
    async fn event_before_start(
        &self,
        cause: &RemoteCause,
        start: Offset,
    ) -> Result<NextEvent, Fault> {
        let journal = &*self.node.journal;

        // The stream is read backwards, up to the first event that the saga must not get.
        let mut before = start;
        let mut oldest = NextEvent::Absent;
        while before.0 > 1 {
            let page = journal.stream_page_before(&self.stream, before, BACKWARD_PAGE).await?;
            for event in page.events {
                match cause.judge(&event) {
                    // The wait's cursor is at this event, or past it.
                    _ if event.meta.version <= self.cursor.version => return Ok(oldest),
                    EarlierEvent::TooEarly => return Ok(oldest),
                    EarlierEvent::InDoubt if self.may_miss_events => return Ok(oldest),
                    _ if !(self.matches)(&event) => {}
                    // Stop if another saga that goes back to the same cause has received this event.
                    _ if cause.got.has(journal, &event).await? => return Ok(oldest),
                    EarlierEvent::Counts => oldest = NextEvent::Found(event),
                    EarlierEvent::InDoubt => {
                        let missed = MissedEvents::only(EventCursor::of(&event.meta));
                        let blocker = self.may_miss(missed, OF_OTHER_APPLICATION);
                        return Ok(blocker.map_or(oldest, NextEvent::InDoubt));
                    }
                }
            }
            before = page.upto;
            yield_now().await;
        }
        Ok(oldest)
    }

    /// The events from `event` up to the postponement of the saga's job. `None` unless `event` precedes the
    /// postponement, and the postponing effect has an awaited event too.
    async fn before_postponement(
        &self,
        event: &RecordedEvent,
    ) -> Result<Option<MissedEvents>, Fault> {
        let cause = self.saga.history.began.cause.as_ref();
        let postponement = cause.and_then(|cause| cause.postponement(self.stream.as_str()));
        let Some((offset, trigger_version)) = postponement else { return Ok(None) };
        let first = EventCursor::of(&event.meta);
        if first.offset >= offset && first.version > trigger_version {
            return Ok(None);
        }

        let at_postponement = Self { cursor: EventCursor { offset, version: 0 }, ..self.clone() };
        let next = at_postponement.find(Offset(offset)).await?;
        let Some(next) = next.filter(|next| next.meta.position.offset.0 == offset) else {
            return Ok(None);
        };
        // A command's own events count for its job, and the event that has triggered a subscriber does not.
        let version = trigger_version.max(next.meta.version - 1);
        let last = EventCursor { offset, version };
        Ok((first.version <= version).then_some(MissedEvents { first: Some(first), last }))
    }
}

/// True if retention has forgotten the steps of a saga that answered in `(after, upto]`. Also true if there are too
/// many such sagas to check.
///
/// It finds the sagas by their answers, which are never forgotten.
async fn may_have_forgotten_saga(
    journal: &dyn Journal,
    mut after: Offset,
    upto: Offset,
) -> Result<bool, Fault> {
    for _ in 0..PAGES_MAX {
        if after >= upto {
            return Ok(false);
        }
        let page = journal.page(after, &Filter::Names(&[ANSWERED]), PAGE).await?;
        for answer in &page.events {
            // A stream has this record once its first events are forgotten.
            if journal.record(&KeptFrom::key(&answer.meta.stream)).await?.is_some() {
                return Ok(true);
            }
        }
        after = page.upto;
        yield_now().await;
    }
    Ok(true)
}
