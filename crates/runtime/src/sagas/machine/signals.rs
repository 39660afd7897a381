//! The events and the ends of children that a saga waits for.

use std::collections::BTreeSet;

use catga_core::saga::{Action, EventMatcher, StepResult};
use catga_core::sorted::{VecMap, sort_by_key};
use catga_core::{Fault, FaultCode, Offset, RecordedEvent, StreamName, Timestamp, payload_hash};
use catga_journal::{Filter, Journal};

use super::event_wait::EventWait;
use crate::base::job_error::JobError;
use crate::command::catalog::AttemptResult;
use crate::command::stored::{encode, read, unreadable};
use crate::sagas::records::event::{EventCursor, Plan, SagaChange, StepKind};
use crate::sagas::records::instance::Instance;
use crate::sagas::records::run_history::RunHistory;
use crate::sagas::records::upcast::current_result;
use crate::sagas::replay::function::Function;
use crate::sagas::waits::cursors::CursorRecords;
use crate::sagas::waits::dropped_children::check_inherited;
use crate::sagas::waits::early_events;
use crate::sagas::waits::event_waits::{WaitRecord, build_of_waits, wait_key};
use crate::sagas::{EventWaits, PREFIX, SagaId, SagaRuntime, SagaState};
use crate::scheduler::Scheduler;
use crate::scheduler::time::{Now, Time};

/// The number of events in one read of the changes.
const PAGE: usize = 64;

/// Up to this number of waits, each read checks them all.
const FEW_WAITS: usize = 16;

/// The number of effects that are as cheap to read as one wait.
const EFFECTS_PER_WAIT: u64 = 8;

/// A result, with the offset and the index at which it was recorded.
type Signal = ((Offset, u32), u32, AttemptResult);

/// The hash of the awaited stream or child, the hash of the event's name, and the step.
type WaitKey = (u64, u64, u32);

/// A waiting step: its index, its stream, its filter, and the cursor of the last event that the saga has received.
type Awaited = (u32, StreamName, fn(&RecordedEvent) -> bool, EventCursor);

/// The waits of a run, and how far they are read.
pub(crate) struct Signals {
    /// True if an awaited event or the end of a child may have arrived. No timer fires before they are read.
    pub(crate) is_unread: bool,
    /// The open waits for events, and the children that have not ended.
    waits: BTreeSet<WaitKey>,
    /// The streams to read next. The others had no signal up to `read_upto`.
    stale: BTreeSet<u64>,
    read_upto: Option<Offset>,
    /// The time of the last read.
    pub(super) read_at: Now,
    /// The waits that the function did not await at that read.
    held: Vec<u32>,
    /// True if steps have waited for one event under two of its names.
    has_aliases: bool,
    /// The time at which the stream ended, for each wait that has failed for that reason.
    pub(super) stream_ends: VecMap<u32, Timestamp>,
    /// The children that are sent again, and whose former answers the function may have dropped.
    pub(super) doubted_children: Vec<u32>,
}

impl Signals {
    /// Includes the abandoned waits, which a new release may await again.
    pub(super) fn of(history: &RunHistory, now: Now) -> Self {
        let is_waiting = |number: &u32| {
            let step = history.step(*number);
            history.children.contains(number)
                || (step.plan.kind() == StepKind::Event && step.completion.is_none())
        };
        let steps = (0..history.steps.len() as u32).filter(is_waiting);
        let mut waits = BTreeSet::new();
        waits.extend(steps.map(|step| key_of(step, &history.step(step).plan)));
        Self {
            is_unread: false,
            waits,
            stale: BTreeSet::new(),
            read_upto: None,
            read_at: now,
            held: Vec::new(),
            has_aliases: false,
            stream_ends: VecMap::new(),
            doubted_children: Vec::new(),
        }
    }

    /// Updates the wait of a step that was planned or has ended.
    pub(super) fn update(&mut self, number: u32, history: &RunHistory) {
        let step = history.step(number);
        if !step.plan.kind().is_wait() {
            return;
        }
        let is_event = step.plan.kind() == StepKind::Event;
        let key = key_of(number, &step.plan);
        self.stale.insert(key.0);
        if history.children.contains(&number) || (is_event && step.is_open()) {
            self.waits.insert(key);
        } else if self.waits.remove(&key) && is_event {
            let mut behind = self.waits.range((key.0, key.1, 0)..=(key.0, key.1, u32::MAX));
            self.is_unread |= self.has_aliases || behind.next().is_some();
        }
    }

    /// Notes a wake-up.
    pub(super) fn expect(&mut self, saga: &Instance) {
        self.is_unread |= !self.waits.is_empty() || saga.cursor_records != CursorRecords::Absent;
    }

    /// True if the function awaits a held wait again, or before one of the `timers` fires, since
    /// a wake-up may be late.
    pub(super) fn needs_read(
        &self,
        function: &Function,
        now: Now,
        mut timers: impl Iterator<Item = Time>,
    ) -> bool {
        let is_due = |due| now.has_reached(due) && !self.read_at.has_reached(due);
        self.held.iter().any(|step| function.awaits(*step))
            || (timers.any(is_due)
                && self.waits.iter().any(|(.., step)| function.open.contains_key(step)))
    }

    pub(super) fn has_waits(&self) -> bool {
        !self.waits.is_empty()
    }

    /// Returns the results of the waits, in the order of the journal. The waits must be committed, so that a later
    /// event wakes the saga.
    pub(super) async fn read(
        &mut self,
        sagas: &SagaRuntime,
        watcher: &EventWaits,
        saga: &mut Instance,
        mut function: Option<&mut Function>,
    ) -> Result<impl Iterator<Item = (u32, AttemptResult)> + use<>, Fault> {
        let scheduler = &*sagas.scheduler;
        let journal = scheduler.journal();
        let now = scheduler.now();
        let end = journal.applied().get();
        let has_renewed_waits = renew_waits(sagas, saga, function.as_deref_mut()).await?;
        if saga.record.state() == SagaState::Paused {
            // It takes no result now, and reads all waits when it goes on.
            (self.read_upto, self.stale) = (None, BTreeSet::new());
        } else {
            self.note_changes(journal, end).await?;
        }
        let (children, awaited) = self.take_stale(&saga.history, function.as_deref_mut());
        let waits = self.event_waits(sagas, saga, awaited).await?;
        waits.iter().for_each(|(_, stream, ..)| watcher.watch(stream, journal));
        let mut signals = Vec::<Signal>::new();
        let watched_from = journal.applied().get();
        for step in children {
            let id = SagaId::of_job(&saga.history.step(step).plan.target);
            // Until the outcome, the function or a new release may still ask for the answer.
            let has_outcome = saga.history.outcome.is_some();
            if journal.record(id.stream()).await?.is_some()
                || !(has_outcome || self.probe(step, function.as_deref_mut()))
            {
                continue;
            }
            let child = Instance::load(journal, &id).await?;
            let answered =
                child.as_ref().and_then(|child| Some((child.loaded_upto, child.history.answer()?)));
            let (offset, answer) =
                answered.ok_or_else(|| unreadable(id.stream(), "it has no answer"))?;
            if has_outcome {
                saga.push(now.wall, step, SagaChange::ChildEnded(answer.is_success()));
                self.update(step, &saga.history);
            } else {
                let result =
                    current_result(&scheduler.catalog, &saga.history.step(step).plan, answer);
                signals.push(((offset, 0), step, result.map_err(JobError::permanent_because)));
            }
        }
        saga.tidy_cursors(journal).await?;
        let node = &*scheduler.node;
        for (step, stream, matches, cursor) in waits {
            let wait = EventWait { node, watcher, saga, step, stream, matches, cursor };
            if let Some(event) = wait.next(watched_from).await? {
                if let Some(types) = scheduler.commands.releases.name_collisions.get() {
                    types.check_fields(std::slice::from_ref(&event));
                }
                if scheduler.node.copied.has_any() {
                    early_events::check(&scheduler.node, saga, &event);
                }
                let place = (event.meta.position.offset, event.meta.index);
                let result = self.result_of(scheduler, saga, step, event).await?;
                signals.push((place, step, Ok(result)));
            } else if let Some((offset, at, fault)) = wait.ended(watched_from).await? {
                self.stream_ends.insert(step, at);
                // Sorts after the stream's last event, which another step may wait for.
                signals.push(((offset, u32::MAX), step, Ok(StepResult::Fault(fault))));
                continue;
            }
            if wait.began_too_late().await? {
                node.misses.report_saga(node, &saga.id.to_string(), &wait.stream);
            }
        }
        let unsettled = signals.iter().map(|(_, step, _)| step).chain(&self.held);
        self.stale.extend(unsettled.map(|step| key_of(*step, &saga.history.step(*step).plan).0));
        sort_by_key(&mut signals, |(place, ..)| *place);
        // Signals after `end` wait for the next read: a stream that was read first may have an earlier event by now.
        let later = signals.split_off(signals.partition_point(|((offset, _), ..)| *offset <= end));
        // An event between this read and the effect that renews its wait may wake nothing.
        (self.is_unread, self.read_at) = (!later.is_empty() || has_renewed_waits, now);
        Ok(signals.into_iter().map(|(_, step, result)| (step, result)))
    }

    /// The result of the wait `step`, which has found `event`. The stream of another tenant ends it with a fault.
    async fn result_of(
        &mut self,
        scheduler: &Scheduler,
        saga: &Instance,
        step: u32,
        event: RecordedEvent,
    ) -> Result<StepResult, Fault> {
        let tenant = saga.history.began.context.tenant.as_deref();
        match scheduler.commands.streams.tenants.admit_event(&event.meta, tenant).await {
            Err(fault) if fault.code() == FaultCode::Denied => {
                self.stream_ends.insert(step, event.meta.at);
                Ok(StepResult::Fault(fault))
            }
            admitted => admitted.map(|()| StepResult::Event(Box::new(event))),
        }
    }

    /// Marks the streams that have changed up to `end` as stale, or all streams if that is cheaper.
    async fn note_changes(&mut self, journal: &dyn Journal, end: Offset) -> Result<(), Fault> {
        let waits = self.waits.len();
        let is_near = |after: &Offset| after.0 + EFFECTS_PER_WAIT * waits as u64 >= end.0;
        let after = self.read_upto.replace(end).filter(|it| waits > FEW_WAITS && is_near(it));
        let Some(mut after) = after else {
            self.stale.extend(self.waits.iter().map(|(stream, ..)| stream));
            return Ok(());
        };
        while after < end {
            let page = journal.page(after, &Filter::All, PAGE).await?;
            for stream in page.events.iter().map(|event| event.meta.stream.as_str()) {
                self.stale
                    .insert(payload_hash(stream.strip_prefix(PREFIX).unwrap_or(stream).as_bytes()));
            }
            after = page.upto;
        }
        Ok(())
    }

    /// The children of the stale streams, and the first awaited step for each of their events.
    fn take_stale(
        &mut self,
        history: &RunHistory,
        mut function: Option<&mut Function>,
    ) -> (Vec<u32>, Vec<(u32, EventMatcher)>) {
        let mut children = Vec::new();
        let mut awaited = Vec::new();
        self.held.clear();
        for stream in std::mem::take(&mut self.stale) {
            let mut from = (stream, 0, 0);
            let last = (stream, u64::MAX, u32::MAX);
            while let Some(&(_, name, step)) = self.waits.range(from..=last).next() {
                from = (stream, name, step + 1);
                if history.children.contains(&step) {
                    children.push(step);
                } else if let Some(matcher) = matcher_of(function.as_deref(), step).cloned()
                    && self.probe(step, function.as_deref_mut())
                {
                    awaited.push((step, matcher));
                    from = (stream, name + 1, 0);
                }
            }
        }
        sort_by_key(&mut awaited, |(step, it)| (it.names, &history.step(*step).plan.target, *step));
        (children, awaited)
    }

    /// True if the function awaits an open wait. Otherwise the wait is noted as held.
    fn probe(&mut self, step: u32, function: Option<&mut Function>) -> bool {
        let is_awaited = function.is_some_and(|function| function.probe(step));
        self.held.extend((!is_awaited).then_some(step));
        is_awaited
    }

    async fn event_waits(
        &mut self,
        sagas: &SagaRuntime,
        saga: &Instance,
        awaited: Vec<(u32, EventMatcher)>,
    ) -> Result<Vec<Awaited>, Fault> {
        let commands = &sagas.scheduler.commands;
        let began = &saga.history.began;
        let journal = &*commands.node.journal;
        let types = commands.releases.name_collisions.get();
        let mut waits = Vec::new();
        let mut former = None;
        for (step, matcher) in awaited {
            let plan = &saga.history.step(step).plan;
            let key = (matcher.names, &plan.target);
            if former.replace(key) == Some(key) {
                self.has_aliases = true;
                continue;
            }
            let cursor = saga.event_cursor(journal, plan, matcher.names).await?;
            if began.family.is_some()
                && cursor.version > 0
                && Some(cursor.offset) < began.events_from
                && !began.cursors.contains_key(&plan.cursor_name(&plan.operation))
            {
                // Damage in other sagas must not stop this one.
                _ = Box::pin(check_inherited(sagas, saga, (plan, matcher.names), cursor)).await;
            }
            let stream = StreamName::from_stored(plan.target.as_str());
            let id = (matcher.shape)().id;
            if let Some(check) = types.and_then(|it| it.move_check(id, || vec![(matcher.shape)()]))
            {
                let after = Offset(cursor.offset.saturating_sub(1));
                // Damage in other streams must not stop this saga.
                _ = Box::pin(check.wait(&commands.node, &stream, after)).await;
            }
            waits.push((step, stream, matcher.matches, cursor));
        }
        Ok(waits)
    }
}

/// The hash of the name has 63 bits, so that a walk can skip to the next name.
fn key_of(step: u32, plan: &Plan) -> WaitKey {
    (payload_hash(plan.target.as_bytes()), payload_hash(plan.operation.as_bytes()) >> 1, step)
}

fn matcher_of(function: Option<&Function>, step: u32) -> Option<&EventMatcher> {
    match &function?.open.get(&step)?.1.action {
        Action::Event(matcher) => Some(matcher),
        _ => None,
    }
}

/// Rewrites the waits that another build has recorded. Returns true if the function holds one of them.
async fn renew_waits(
    sagas: &SagaRuntime,
    saga: &mut Instance,
    function: Option<&mut Function>,
) -> Result<bool, Fault> {
    let Instance { id, history, pending, has_former_waits, .. } = saga;
    if !std::mem::take(has_former_waits) || history.outcome.is_some() {
        return Ok(false);
    }
    let journal = sagas.scheduler.journal();
    let mut is_held = false;
    for (step, number) in history.steps.iter().zip(0..) {
        if step.plan.kind() != StepKind::Event || !step.is_open() {
            continue;
        }
        let key = wait_key(&step.plan.target, number, id);
        let Some((offset, wait)) = read::<WaitRecord>(journal, &key).await? else { continue };
        let matcher = matcher_of(function.as_deref(), number);
        if let Some(renewed) = wait.renewed(offset, matcher, build_of_waits(sagas)) {
            pending.put(key, encode(&renewed));
            is_held |= matcher.is_some();
        }
    }
    Ok(is_held)
}
