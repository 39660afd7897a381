//! Reads the journal for the signals of a saga: the events that it waits for, and the answers of its children.
//!
//! One read does this, in order:
//!
//! 1. It finds the *stale* waits, whose stream or child may have changed since the last read.
//! 2. It reads the answer of each stale child that has ended.
//! 3. It searches the stream of each stale wait for the next event.
//! 4. It sorts the results by their place in the journal, so that the function gets them in the order of their effects.
//!
//! On the way, it reports events that a wait misses, and received events that look wrong.

use std::collections::BTreeSet;

use catga_core::saga::{EventMatcher, StepResult};
use catga_core::{Fault, FaultCode, Offset, RecordedEvent, StreamName, payload_hash};
use catga_journal::{Filter, Journal};

use super::renewal::renew_waits;
use super::{Signals, WaitKey, matcher_of};
use crate::base::job_error::JobError;
use crate::base::tenant_rules::TenantScope;
use crate::command::catalog::AttemptResult;
use crate::command::stored::unreadable;
use crate::command::streams::tenants::is_built_in;
use crate::sagas::machine::attempts::UnrecordedResult;
use crate::sagas::machine::event_wait::EventWait;
use crate::sagas::records::event::{EventCursor, SagaChange};
use crate::sagas::records::instance::Instance;
use crate::sagas::records::run_history::RunHistory;
use crate::sagas::records::upcast::current_result;
use crate::sagas::replay::function::Function;
use crate::sagas::waits::dropped_children::check_inherited;
use crate::sagas::waits::early_events;
use crate::sagas::{EventWaits, PREFIX, SagaId, SagaRuntime, SagaState};
use crate::scheduler::Scheduler;

/// The number of events in one page, when the journal is scanned for changed streams.
const PAGE: usize = 64;

/// If a saga has at most this many waits, each read checks them all.
const FEW_WAITS: usize = 16;

/// Scanning this many effects for changed streams costs about as much as checking one wait.
const EFFECTS_PER_WAIT: u64 = 8;

/// The result of a wait, with the place in the journal at which it was recorded.
struct Signal {
    /// The offset of the effect.
    offset: Offset,
    /// The index of the event within that effect.
    index: u32,
    step: u32,
    result: AttemptResult,
}

/// A step that waits for an event, and that the function is currently awaiting.
struct AwaitedEvent {
    step: u32,
    matcher: EventMatcher,
}

/// What the search for an awaited event needs.
struct EventSearch {
    step: u32,
    stream: StreamName,
    matches: fn(&RecordedEvent) -> bool,
    /// The last matching event that the saga has received. The search begins after it.
    cursor: EventCursor,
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
            let id = SagaId::of_job(&saga.history.step(step).plan.target);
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
                let result = result.map_err(JobError::permanent_because);
                signals.push(Signal { offset: child.loaded_upto, index: 0, step, result });
            }
        }
        // Cursor records say which events the saga and its children have received. Remove those that are no longer
        // needed. This must follow the reading of the children, since a child writes such records until it ends.
        saga.tidy_cursors(journal).await?;

        let node = &*scheduler.node;
        for EventSearch { step, stream, matches, cursor } in searches {
            let wait = EventWait { node, event_waits, saga, step, stream, matches, cursor };
            if let Some(event) = wait.next_event(watched_from).await? {
                report_oddities(scheduler, saga, &event);
                let offset = event.meta.position.offset;
                let index = event.meta.index;
                let result = self.result_of(scheduler, saga, step, event).await?;
                signals.push(Signal { offset, index, step, result: Ok(result) });
            } else if let Some(stream_end) = wait.stream_end(watched_from).await? {
                self.stream_ends.insert(step, stream_end.at);
                let result = Ok(StepResult::Fault(stream_end.fault));
                // This index sorts the fault after the stream's last event, which another step may wait for.
                signals.push(Signal { offset: stream_end.offset, index: u32::MAX, step, result });
                // Skip the check below: the fault already says whether events were forgotten.
                continue;
            }
            if wait.began_too_late().await? {
                node.misses.report_saga(node, &saga.id.to_string(), &wait.stream);
            }
        }

        let has_later_signals = self.sort_and_cut(&mut signals, end, &saga.history);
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
                    awaited.push(AwaitedEvent { step, matcher });
                    // The other steps that wait for this event get later events, so they are skipped.
                    from = WaitKey { target, name: name + 1, step: 0 };
                }
            }
        }

        // After an event type was renamed, steps may wait for it under different names. Sort so that such steps are
        // adjacent, which `prepare_searches` relies on.
        awaited.sort_by_key(|wait| {
            (wait.matcher.names, &history.step(wait.step).plan.target, wait.step)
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

    /// Finds the cursor at which the search for each `awaited` event begins. Also reports events that a wait will miss.
    async fn prepare_searches(
        &mut self,
        sagas: &SagaRuntime,
        saga: &Instance,
        awaited: Vec<AwaitedEvent>,
    ) -> Result<Vec<EventSearch>, Fault> {
        let commands = &sagas.scheduler.commands;
        let began = &saga.history.began;
        let journal = &*commands.node.journal;
        let name_collisions = commands.releases.name_collisions.get();

        let mut searches = Vec::new();
        let mut previous_event = None;
        for AwaitedEvent { step, matcher } in awaited {
            let plan = &saga.history.step(step).plan;

            // Skip this step if the previous one waits for the same type of event under another name. Otherwise both
            // would get the same event.
            let event = (matcher.names, &plan.target);
            if previous_event.replace(event) == Some(event) {
                self.has_aliases = true;
                continue;
            }

            // A child inherits cursors from its relatives (its ancestors and their children), and so skips the events
            // that they had received before it began. Such an event is lost if it went to a child whose answer was
            // dropped. `check_inherited` reports that.
            let cursor = saga.event_cursor(journal, plan, matcher.names).await?;
            let is_cursor_inherited = began.family.is_some()
                && cursor.version > 0
                && Some(cursor.offset) < began.events_from
                && !began.cursors.contains_key(&plan.cursor_name(&plan.operation));
            if is_cursor_inherited {
                // A fault of this check is ignored, since damage in other sagas must not stop this one.
                _ = Box::pin(check_inherited(sagas, saga, plan, matcher.names, cursor)).await;
            }

            // Check whether an earlier release has recorded the awaited events in another stream, where this wait would
            // miss them.
            let stream = StreamName::from_stored(plan.target.as_str());
            let stream =
                commands.streams.stream_of_wait(stream, began.context.tenant.as_deref()).await?;
            let event_type = (matcher.shape)().id;
            if let Some(name_collisions) = name_collisions
                && let Some(check) =
                    name_collisions.move_check(event_type, || vec![(matcher.shape)()])
            {
                let after = Offset(cursor.offset.saturating_sub(1));
                // A fault of this check is ignored, since damage in other streams must not stop this saga.
                _ = Box::pin(check.wait(&commands.node, &stream, after)).await;
            }

            searches.push(EventSearch { step, stream, matches: matcher.matches, cursor });
        }
        Ok(searches)
    }

    /// The result of the wait `step`, which has found `event`. If the event belongs to another tenant, the result is
    /// the fault `denied`.
    async fn result_of(
        &mut self,
        scheduler: &Scheduler,
        saga: &Instance,
        step: u32,
        event: RecordedEvent,
    ) -> Result<StepResult, Fault> {
        // The saga has named this stream of Catga's own, so it may have what the program or an operator has recorded.
        let is_of_no_tenant =
            event.meta.tenant.is_none() && is_built_in(event.meta.stream.category());
        let tenant = saga.history.began.context.tenant.as_deref().map(Into::into);
        let scope = if is_of_no_tenant { TenantScope::All } else { TenantScope::Of(tenant) };
        match scheduler.commands.streams.tenants.admit_event(&event.meta, &scope).await {
            Ok(()) => Ok(StepResult::Event(Box::new(event))),
            Err(fault) if fault.code() == FaultCode::Denied => {
                self.stream_ends.insert(step, event.meta.at);
                Ok(StepResult::Fault(fault))
            }
            Err(fault) => Err(fault),
        }
    }

    /// Sorts `signals` in the order of the journal, and removes those after `end`. Returns true if it has removed any.
    ///
    /// `end` is the offset at which this read began. A later signal waits for the next read, to keep the order: a
    /// stream that this read has already searched may have got an event since then that precedes the signal.
    fn sort_and_cut(
        &mut self,
        signals: &mut Vec<Signal>,
        end: Offset,
        history: &RunHistory,
    ) -> bool {
        // Mark each wait that has a signal as stale again, so that the next read finds the signal again if it is not
        // recorded by then. The waits that this read has skipped stay stale too.
        let unfinished = signals.iter().map(|signal| &signal.step).chain(&self.held);
        let targets = unfinished.map(|step| WaitKey::of(*step, &history.step(*step).plan).target);
        self.stale_targets.extend(targets);

        signals.sort_by_key(|signal| (signal.offset, signal.index));
        let later = signals.split_off(signals.partition_point(|signal| signal.offset <= end));
        !later.is_empty()
    }
}

/// Reports an `event` that the saga gets although it looks wrong. One of its fields may have been renamed, or it may
/// have been copied from another application and be much older than the saga.
fn report_oddities(scheduler: &Scheduler, saga: &Instance, event: &RecordedEvent) {
    if let Some(name_collisions) = scheduler.commands.releases.name_collisions.get() {
        name_collisions.check_fields(std::slice::from_ref(event));
    }
    if scheduler.node.copied.has_any() {
        early_events::check(&scheduler.node, saga, event);
    }
}
