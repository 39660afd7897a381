//! Reads the journal for the signals of a saga: the events that it waits for, and the answers of its children.
//!
//! One read does this, in order:
//!
//! 1. It finds the *stale* waits, whose stream or child may have changed since the last read.
//! 2. It reads the answer of each stale child that has ended.
//! 3. It [searches](super::searching) the stream of each stale wait for the next event.
//! 4. It sorts the results by their place in the journal, so that the function gets them in the order of their effects.

use std::collections::BTreeSet;

use catga_journal::{Filter, Journal};
use catga_vocabulary::{Fault, Offset, payload_hash};

use super::groups::{count_before_rival, group_of};
use super::renewal::renew_waits;
use super::searching::AwaitedEvent;
use super::{Signals, WaitKey, matcher_of};
use crate::base::attempt_failure::AttemptFailure;
use crate::command::catalog::AttemptResult;
use crate::command::stored::unreadable;
use crate::sagas::machine::attempts::UnrecordedResult;
use crate::sagas::records::event::SagaChange;
use crate::sagas::records::instance::Instance;
use crate::sagas::records::run_history::RunHistory;
use crate::sagas::records::upcast::current_result;
use crate::sagas::replay::function::Function;
use crate::sagas::{EventWaits, PREFIX, SagaId, SagaRuntime, SagaState};

/// The number of events in one page, when the journal is scanned for changed streams.
const PAGE: usize = 64;

/// If a saga has at most this many waits, each read checks them all.
const FEW_WAITS: usize = 16;

/// Scanning this many effects for changed streams costs about as much as checking one wait.
const EFFECTS_PER_WAIT: u64 = 8;

/// The result of a wait, with the place in the journal at which it was recorded.
pub(super) struct Signal {
    /// The offset of the effect.
    pub(super) offset: Offset,
    /// The index of the event within that effect.
    pub(super) index: u32,
    pub(super) step: u32,
    pub(super) result: AttemptResult,
}

impl Signals {
    /// Returns the results of the waits that have ended, in the order of the journal.
    ///
    /// The wait records must be committed before this is called, so that an event after this read wakes the saga.
    pub(in crate::sagas::machine) async fn read(
        &mut self,
        sagas: &SagaRuntime,
        event_waits: &EventWaits,
        saga: &mut Instance,
        mut function: Option<&mut Function>,
    ) -> Result<impl Iterator<Item = UnrecordedResult> + use<>, Fault> {
        let scheduler = &*sagas.scheduler;
        let journal = scheduler.journal();
        let now = scheduler.now();
        let end = journal.applied().get();

        let has_renewed_waits = renew_waits(sagas, saga, function.as_deref_mut()).await?;
        if saga.record.state() == SagaState::Paused {
            // A paused saga takes no results. It checks all its waits when it goes on.
            self.read_upto = None;
            self.stale_targets = BTreeSet::new();
        } else {
            self.mark_stale_targets(journal, end).await?;
        }
        let (children, awaited) = self.take_stale_waits(&saga.history, function.as_deref_mut());
        let searches = self.prepare_searches(sagas, saga, awaited).await?;

        // Watch the streams first, and only then take `watched_from`, the offset up to which to search. That way each
        // event either wakes the saga, or is found below.
        searches.iter().for_each(|search| event_waits.watch(&search.stream, journal));
        let mut signals = Vec::<Signal>::new();
        let watched_from = journal.applied().get();

        for step in children {
            let id = SagaId::named(&saga.history.step(step).plan.target);
            let has_outcome = saga.history.outcome.is_some();
            // Skip a child that still has a record, since it has not ended. While the function runs, also skip a child
            // that it does not await. Its answer is left for later, when this function or a new release may ask for it.
            if journal.record(id.stream()).await?.is_some()
                || !(has_outcome || self.probe(step, function.as_deref_mut()))
            {
                continue;
            }

            let child = Instance::load(journal, &id).await?;
            let no_answer = || unreadable(id.stream(), "it has no answer");
            let child = child.as_ref().ok_or_else(no_answer)?;
            let answer = child.history.answer().ok_or_else(no_answer)?;
            if has_outcome {
                // No function is left to take the answer. It only decides whether the child is compensated.
                saga.push(now.wall, step, SagaChange::ChildEnded(answer.is_success()));
                self.update(step, &saga.history);
            } else {
                let plan = &saga.history.step(step).plan;
                let result = current_result(&scheduler.catalog, plan, answer);
                let result = result.map_err(AttemptFailure::permanent_because);
                signals.push(Signal { offset: child.loaded_upto, index: 0, step, result });
            }
        }
        // Cursor records say which events the saga and its children have received. Remove those that are no longer
        // needed. This must follow the reading of the children, since a child writes such records until it ends.
        saga.tidy_cursors(journal).await?;

        if !searches.is_empty() {
            let found = &mut signals;
            Box::pin(self.search(scheduler, event_waits, saga, searches, watched_from, found))
                .await?;
        }
        if self.blocker.is_some() {
            // The saga pauses. It checks all its waits when it goes on.
            signals.clear();
        }

        let has_later_signals =
            self.sort_and_cut(&mut signals, end, &saga.history, function.as_deref());
        // Also read again if `renew_waits` has rewritten a wait's record. An event that comes between this read and the
        // commit of the new record may cause no wake-up.
        self.is_unread = has_later_signals || has_renewed_waits;
        self.read_at = now;
        Ok(signals.into_iter().map(|Signal { step, result, .. }| UnrecordedResult { step, result }))
    }

    /// Marks the streams and children that have changed up to `end` as stale, or all of them if that is cheaper.
    async fn mark_stale_targets(
        &mut self,
        journal: &dyn Journal,
        end: Offset,
    ) -> Result<(), Fault> {
        let waits = self.waits.len();
        let is_scan_cheaper = |after: &Offset| {
            waits > FEW_WAITS && after.0 + EFFECTS_PER_WAIT * waits as u64 >= end.0
        };
        let last_read = self.read_upto.replace(end);
        let Some(mut after) = last_read.filter(is_scan_cheaper) else {
            self.stale_targets.extend(self.waits.iter().map(|wait| &wait.target));
            return Ok(());
        };

        while after < end {
            let page = journal.page(after, &Filter::All, PAGE).await?;
            for stream in page.events.iter().map(|event| event.meta.stream.as_str()) {
                // A wait names a child without the prefix of the child's stream.
                let target = stream.strip_prefix(PREFIX).unwrap_or(stream);
                self.stale_targets.insert(payload_hash(target.as_bytes()));
            }
            after = page.upto;
        }
        Ok(())
    }

    /// Empties `stale_targets`, and returns the waits on those streams and children as two lists. The first has the
    /// steps that wait for a child. The second has, for each type of event, the first step that awaits it.
    fn take_stale_waits(
        &mut self,
        history: &RunHistory,
        mut function: Option<&mut Function>,
    ) -> (Vec<u32>, Vec<AwaitedEvent>) {
        let mut children = Vec::new();
        let mut awaited = Vec::new();
        self.held.clear();

        for target in std::mem::take(&mut self.stale_targets) {
            let mut from = WaitKey { target, name: 0, step: 0 };
            let last = WaitKey { target, name: u64::MAX, step: u32::MAX };
            while let Some(&WaitKey { name, step, .. }) = self.waits.range(from..=last).next() {
                from = WaitKey { target, name, step: step + 1 };
                if history.children.contains(&step) {
                    children.push(step);
                } else if let Some(matcher) = matcher_of(function.as_deref(), step).cloned()
                    && self.probe(step, function.as_deref_mut())
                {
                    // The other steps that wait for this event get later events, so they are skipped. That does not
                    // hold after a wait of a `next_all`, which may leave the event to them.
                    if matcher.group.is_none() {
                        from = WaitKey { target, name: name + 1, step: 0 };
                    }
                    let open = function.as_deref().and_then(|function| function.open.get(&step));
                    let may_miss_events = open.is_some_and(|open| open.request.may_miss_events);
                    awaited.push(AwaitedEvent { step, matcher, may_miss_events });
                }
            }
        }

        // After an event type was renamed, steps may wait for it under different names. Sort so that such steps are
        // adjacent, and among them those of one `next_all`. `prepare_searches` relies on that.
        awaited.sort_by_key(|wait| {
            let stream = &history.step(wait.step).plan.target;
            (wait.matcher.names, stream, wait.matcher.group, wait.step)
        });
        (children, awaited)
    }

    /// True if the function awaits the wait `step`. Otherwise the wait is noted as [held](Self::held).
    fn probe(&mut self, step: u32, function: Option<&mut Function>) -> bool {
        let is_awaited = function.is_some_and(|function| function.probe(step));
        if !is_awaited {
            self.held.push(step);
        }
        is_awaited
    }

    /// Sorts `signals` in the order of the journal, and removes those after `end`. Returns true if it has removed any.
    ///
    /// `end` is the offset at which this read began. A later signal waits for the next read, to keep the order: a
    /// stream that this read has already searched may have got an event since then that precedes the signal. So does a
    /// [rival](count_before_rival) of a `next_all`.
    fn sort_and_cut(
        &mut self,
        signals: &mut Vec<Signal>,
        end: Offset,
        history: &RunHistory,
        function: Option<&Function>,
    ) -> bool {
        // Mark each wait that has a signal as stale again, so that the next read finds the signal again if it is not
        // recorded by then. The waits that this read has skipped stay stale too.
        let unfinished = signals.iter().map(|signal| &signal.step).chain(&self.held);
        let targets = unfinished.map(|step| WaitKey::of(*step, &history.step(*step).plan).target);
        self.stale_targets.extend(targets);

        self.group_arrivals.clear();
        let has_groups = signals.iter().any(|signal| group_of(function, signal.step).is_some());
        if has_groups && let Some(function) = function {
            self.hold_back_groups(signals, function);
        }
        // The sort is stable, so the events of a `next_all` keep the order of their searches.
        signals.sort_by_key(|signal| (signal.offset, signal.index));

        let mut count = signals.partition_point(|signal| signal.offset <= end);
        if has_groups {
            count = count_before_rival(&signals[..count], function);
        }
        let has_more = count < signals.len();
        signals.truncate(count);
        has_more
    }
}
