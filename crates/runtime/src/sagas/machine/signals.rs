//! Tracks the *signals* that a saga waits for: events in streams, and the ends of its children.
//!
//! A wake-up does not say which signal has arrived, so the saga has to look in the journal. [`Signals`] keeps the index
//! of the waits, and knows when a read is needed. [`renewal`] rewrites the wait records that another build has written.
//!
//! One read does this, in order:
//!
//! 1. It finds the *stale* waits, whose stream or child may have changed since the last read.
//! 2. It reads the answer of each stale child that has ended.
//! 3. It searches the stream of each stale wait for the next event.
//! 4. It sorts the results by their place in the journal, so that the function gets them in the order of their effects.
//!
//! # Groups
//!
//! The waits of a `saga.next_all` form a *group*, and take all their events or none.
//!
//! Suppose a group waits for `Paid` and `Packed`, and a read finds only `Paid`. That event is not recorded, so the
//! saga's cursor stays before it. If the group times out, a later wait finds it again.

mod renewal;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use catga_journal::{Filter, Journal};
use catga_vocabulary::saga::{Action, EventMatcher, RequestId, StepResult};
use catga_vocabulary::{
    Fault, FaultCode, Offset, RecordedEvent, StreamName, Timestamp, payload_hash,
};

use self::renewal::renew_waits;
use super::attempts::UnrecordedResult;
use super::event_wait::{EventWait, NextEvent, StreamEnd};
use crate::base::attempt_failure::AttemptFailure;
use crate::base::tenant_rules::TenantScope;
use crate::command::catalog::AttemptResult;
use crate::command::releases::catalog::Moves;
use crate::command::stored::unreadable;
use crate::command::streams::tenants::is_built_in;
use crate::sagas::records::event::{EventCursor, MissedEvents, Plan, SagaChange, StepKind};
use crate::sagas::records::instance::Instance;
use crate::sagas::records::record::Blocker;
use crate::sagas::records::run_history::RunHistory;
use crate::sagas::records::upcast::current_result;
use crate::sagas::replay::function::Function;
use crate::sagas::waits::cursors::CursorRecords;
use crate::sagas::waits::dropped_children::is_lost_with_child;
use crate::sagas::{EventWaits, PREFIX, SagaId, SagaRuntime, SagaState};
use crate::scheduler::Scheduler;
use crate::scheduler::time::{Now, Time};

/// The number of events in one page, when the journal is scanned for changed streams.
const PAGE: usize = 64;

/// If a saga has at most this many waits, each read checks them all.
const FEW_WAITS: usize = 16;

/// Scanning this many effects for changed streams costs about as much as checking one wait.
const EFFECTS_PER_WAIT: u64 = 8;

/// Why a wait may miss an event, and how a program prevents that.
const LOST_WITH_CHILD: &str = "an earlier child has received it and was then abandoned, timed out or cancelled; \
                               begin that child once, outside of its loop";

const FORGOTTEN: &str =
    "earlier events of its stream were forgotten before the wait began; choose a longer `ended`";

/// The waits of a run, and how far the journal has been searched for their signals.
pub(crate) struct Signals {
    /// True if an awaited event or the end of a child may have arrived since the last read. No timer fires until the
    /// next read.
    pub(crate) is_unread: bool,
    /// The open waits for events, and the children that have not ended.
    waits: BTreeSet<WaitKey>,
    /// The [targets](WaitKey::target) that the next read must check. The other targets had no signal up to `read_upto`.
    stale_targets: BTreeSet<u64>,
    /// The offset up to which the last read has looked for changes. If it is `None`, the next read checks all waits.
    read_upto: Option<Offset>,
    /// The time of the last read.
    pub(super) read_at: Now,
    /// The waits that the last read has skipped, because the function kept their futures without polling them.
    held: Vec<u32>,
    /// True if two steps have waited for the same type of event under different names, as after the event was renamed.
    has_aliases: bool,
    /// The time that decides whether the result of a wait or a timer comes first, unless it is that of the wait's own
    /// event. For a fault it is the time of the cause: the end of the awaited stream, or an event of another tenant.
    /// For a wait of a `next_all` it is the time of the group's last event.
    pub(super) times: BTreeMap<u32, Timestamp>,
    /// For the waits of a `next_all`, the times of the events that the last read has found, also of those withheld.
    group_arrivals: BTreeMap<u32, Timestamp>,
    /// The steps of children whose answer the function may have dropped, and that it wants to begin again. The next
    /// read checks whether such an answer held an event, which is then lost.
    pub(super) doubted_children: Vec<u32>,
    /// Set by a read if a wait may miss an event.
    pub(super) blocker: Option<Box<Blocker>>,
}

/// One wait. The order of the fields keeps the waits for the same event together, with the earliest step first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct WaitKey {
    /// The hash of the awaited stream, or of the name of the child saga.
    target: u64,
    /// The hash of the name of the event, or of the child's command. It has only 63 bits, so that adding one to skip to
    /// the next name cannot overflow.
    name: u64,
    step: u32,
}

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
    may_miss_events: bool,
}

/// What the search for an awaited event needs.
struct EventSearch {
    step: u32,
    stream: StreamName,
    matches: fn(&RecordedEvent) -> bool,
    /// The last matching event that the saga has received. The search begins after it.
    cursor: EventCursor,
    may_miss_events: bool,
    /// True if the previous search is for the same event in the same `next_all`. This one then begins after its result.
    follows_previous: bool,
    /// True if the saga has the cursor from another saga of its family.
    is_cursor_inherited: bool,
    /// The current and former names of the event.
    names: &'static [&'static str],
    /// Set if another release may have recorded the event in another stream.
    moves: Option<Arc<Moves>>,
}

impl Signals {
    /// Indexes the waits of `history`. That includes the abandoned waits, which a new release may await again.
    pub(super) fn of(history: &RunHistory, now: Now) -> Self {
        let is_waiting = |number: &u32| {
            let step = history.step(*number);
            history.children.contains(number)
                || (step.plan.kind() == StepKind::Event && step.completion.is_none())
        };
        let steps = (0..history.steps.len() as u32).filter(is_waiting);
        let mut waits = BTreeSet::new();
        waits.extend(steps.map(|step| WaitKey::of(step, &history.step(step).plan)));

        Self {
            is_unread: false,
            waits,
            stale_targets: BTreeSet::new(),
            read_upto: None,
            read_at: now,
            held: Vec::new(),
            has_aliases: false,
            times: BTreeMap::new(),
            group_arrivals: BTreeMap::new(),
            doubted_children: Vec::new(),
            blocker: None,
        }
    }

    /// Updates the index after the step `number` was planned or has ended.
    pub(super) fn update(&mut self, number: u32, history: &RunHistory) {
        let step = history.step(number);
        if !step.plan.kind().is_wait() {
            return;
        }

        let is_event = step.plan.kind() == StepKind::Event;
        let key = WaitKey::of(number, &step.plan);
        self.stale_targets.insert(key.target);

        if history.children.contains(&number) || (is_event && step.is_open()) {
            self.waits.insert(key);
        } else if self.waits.remove(&key) && is_event {
            // If several steps wait for the same type of event, a read serves only the first of them. So ask for
            // another read if such a step is left. With `has_aliases`, always ask: `same_event` misses a step that
            // knows the event by another name.
            let same_event = WaitKey { step: 0, ..key }..=WaitKey { step: u32::MAX, ..key };
            self.is_unread |= self.has_aliases || self.waits.range(same_event).next().is_some();
        }
    }

    /// Asks for a read after a wake-up, if the saga has waits. Also asks if the saga may have cursor records (which say
    /// what events it has received), since a read is what removes them.
    pub(super) fn note_wake_up(&mut self, saga: &Instance) {
        self.is_unread |= !self.waits.is_empty() || saga.cursor_records != CursorRecords::Absent;
    }

    /// True if the saga needs a read although it has had no wake-up. There are two cases:
    ///
    /// - The last read skipped a wait because the function was not awaiting it, and now the function is.
    /// - One of `due_times` has passed since the last read. An earlier event must win against that timer, and the
    ///   wake-up for the event may be late.
    pub(super) fn needs_read(
        &self,
        function: &Function,
        now: Now,
        mut due_times: impl Iterator<Item = Time>,
    ) -> bool {
        if self.held.iter().any(|step| function.awaits(*step)) {
            return true;
        }
        let is_newly_due = |due| now.has_reached(due) && !self.read_at.has_reached(due);
        due_times.any(is_newly_due)
            && self.waits.iter().any(|wait| function.open.contains_key(&wait.step))
    }

    pub(super) fn has_waits(&self) -> bool {
        !self.waits.is_empty()
    }

    /// Returns the results of the waits that have ended, in the order of the journal.
    ///
    /// The wait records must be committed before this is called, so that an event after this read wakes the saga.
    pub(super) async fn read(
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
            self.withhold_groups(signals, function);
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

    /// Finds the cursor at which the search for each `awaited` event begins.
    async fn prepare_searches(
        &mut self,
        sagas: &SagaRuntime,
        saga: &Instance,
        awaited: Vec<AwaitedEvent>,
    ) -> Result<Vec<EventSearch>, Fault> {
        let commands = &sagas.scheduler.commands;
        let began = &saga.history.began;
        let journal = &*commands.node.journal;
        let catalog = &commands.releases.catalog;

        let mut searches = Vec::new();
        let mut previous_event = None;
        for AwaitedEvent { step, matcher, may_miss_events } in awaited {
            let plan = &saga.history.step(step).plan;

            // Skip this step if the previous one waits for the same type of event under another name. Otherwise both
            // would get the same event. Within a `next_all`, it searches for the event after that one instead.
            let event = (matcher.names, &plan.target, matcher.group);
            let follows_previous = previous_event.replace(event) == Some(event);
            if follows_previous && matcher.group.is_none() {
                self.has_aliases = true;
                continue;
            }

            // A child inherits cursors from its relatives (its ancestors and their children), and so skips the events
            // that they had received before it began. Such an event is lost if it went to a child that was dropped.
            let cursor = saga.event_cursor(journal, plan, matcher.names).await?;
            let is_cursor_inherited = began.family.is_some()
                && !follows_previous
                && cursor.version > 0
                && Some(cursor.offset) < began.events_from
                && !began.cursors.contains_key(&plan.cursor_name(&plan.operation));

            let stream = StreamName::from_stored(plan.target.as_str());
            let stream =
                commands.streams.stream_of_wait(stream, began.context.tenant.as_deref()).await?;
            let shape = (matcher.shape)();
            let moves = catalog.admit_reader(shape.id, || vec![shape]).await?;

            searches.push(EventSearch {
                step,
                stream,
                matches: matcher.matches,
                cursor,
                may_miss_events,
                follows_previous,
                is_cursor_inherited,
                names: matcher.names,
                moves,
            });
        }
        Ok(searches)
    }

    /// Runs `searches` up to the offset `end`, and adds their results to `signals`. Stops and sets
    /// [`blocker`](Self::blocker) if a wait may miss an event.
    async fn search(
        &mut self,
        scheduler: &Scheduler,
        event_waits: &EventWaits,
        saga: &Instance,
        searches: Vec<EventSearch>,
        end: Offset,
        signals: &mut Vec<Signal>,
    ) -> Result<(), Fault> {
        let node = &*scheduler.node;
        let catalog = &scheduler.commands.releases.catalog;
        let mut previous_event = None;
        for search in searches {
            let EventSearch { step, stream, matches, may_miss_events, names, moves, .. } = search;
            let cursor = match (search.follows_previous, previous_event.take()) {
                (false, _) => search.cursor,
                (true, Some(event)) => event,
                (true, None) => continue,
            };
            let wait = EventWait {
                node,
                event_waits,
                saga,
                step,
                stream,
                matches,
                cursor,
                may_miss_events,
            };

            if search.is_cursor_inherited
                && !may_miss_events
                && Box::pin(is_lost_with_child(scheduler, saga, wait.plan(), names, cursor)).await?
            {
                let blocker = wait.may_miss(MissedEvents::only(cursor), LOST_WITH_CHILD);
                self.blocker = blocker.map(|blocker| Box::new(blocker.until_repaired()));
                if self.blocker.is_some() {
                    break;
                }
            }

            match wait.next_event(end).await? {
                NextEvent::Found(event) => {
                    catalog.check_events(std::slice::from_ref(&event)).await?;
                    previous_event = Some(EventCursor::of(&event.meta));
                    let offset = event.meta.position.offset;
                    let index = event.meta.index;
                    let result = self.result_of(scheduler, saga, step, event).await?;
                    signals.push(Signal { offset, index, step, result: Ok(result) });
                }
                NextEvent::InDoubt(blocker) => {
                    self.blocker = Some(blocker);
                    break;
                }
                NextEvent::Absent => {
                    if let Some(moves) = &moves {
                        let after = Offset(cursor.offset.saturating_sub(1));
                        Box::pin(moves.check(scheduler.journal(), &wait.stream, after)).await?;
                    }
                    if let Some(StreamEnd { offset, at, fault }) = wait.stream_end(end).await? {
                        self.times.insert(step, at);
                        let result = Ok(StepResult::Fault(fault));
                        // This index sorts the fault after the stream's last event, which another step may wait for.
                        signals.push(Signal { offset, index: u32::MAX, step, result });
                        // Skip the check below: the fault already says whether events were forgotten.
                        continue;
                    }
                }
            }

            if let Some(forgotten) = wait.forgotten_before_wait().await? {
                node.misses.count_saga();
                self.blocker = wait.may_miss(forgotten, FORGOTTEN);
                if self.blocker.is_some() {
                    break;
                }
            }
        }
        Ok(())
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
                self.times.insert(step, event.meta.at);
                Ok(StepResult::Fault(fault))
            }
            Err(fault) => Err(fault),
        }
    }

    /// Removes the events of each group from `signals`, unless each open wait of the group has an event there.
    ///
    /// A complete group moves to the place and the time of its last event. So no timer and no other signal comes
    /// between its events.
    fn withhold_groups(&mut self, signals: &mut Vec<Signal>, function: &Function) {
        let mut groups = BTreeMap::<RequestId, Vec<Signal>>::new();
        for signal in std::mem::take(signals) {
            match (group_of(Some(function), signal.step), time_of_event(&signal)) {
                // A fault ends its group at once.
                (Some(group), Some(time)) => {
                    self.group_arrivals.insert(signal.step, time);
                    groups.entry(group).or_default().push(signal);
                }
                _ => signals.push(signal),
            }
        }

        for (group, events) in groups {
            let is_in_group = |step: &&u32| group_of(Some(function), **step) == Some(group);
            if function.open.keys().filter(is_in_group).count() > events.len() {
                continue;
            }
            let places = events.iter().map(|event| (event.offset, event.index));
            let Some((offset, index)) = places.max() else { continue };
            let Some(time) = events.iter().filter_map(time_of_event).max() else { continue };
            for event in events {
                self.times.insert(event.step, time);
                signals.push(Signal { offset, index, ..event });
            }
        }
    }

    /// The step that gets the fault when the time limit of `step` has passed. In a group, that is the first wait which
    /// has no event, or else the one whose event came last. Any other step gets the fault itself.
    pub(super) fn overdue_step(&self, step: u32, history: &RunHistory, function: &Function) -> u32 {
        let Some(group) = group_of(Some(function), step) else { return step };
        let due = history.step(step).plan.due;
        let expires_too = |other: &u32| {
            group_of(Some(function), *other) == Some(group) && history.step(*other).plan.due == due
        };
        let waits = function.open.keys().copied().filter(expires_too);
        let overdue = waits.min_by_key(|wait| self.group_arrivals.get(wait).copied().map(Reverse));
        overdue.unwrap_or(step)
    }
}

impl WaitKey {
    fn of(step: u32, plan: &Plan) -> Self {
        Self {
            target: payload_hash(plan.target.as_bytes()),
            name: payload_hash(plan.operation.as_bytes()) >> 1,
            step,
        }
    }
}

/// The events that `step` waits for. `None` if the step is not a wait for an event, or is not among the function's open
/// steps.
fn matcher_of(function: Option<&Function>, step: u32) -> Option<&EventMatcher> {
    let request = &function?.open.get(&step)?.request;
    match &request.action {
        Action::Event(matcher) => Some(matcher),
        _ => None,
    }
}

/// The group of the open wait `step`, if it has one.
fn group_of(function: Option<&Function>, step: u32) -> Option<RequestId> {
    matcher_of(function, step)?.group
}

/// The number of the sorted `signals` that precede the first *rival*: a group or a single wait that has found an event
/// which an earlier one takes. A rival must search again afterwards.
fn count_before_rival(signals: &[Signal], function: Option<&Function>) -> usize {
    let mut takers = BTreeMap::new();
    for (count, signal) in signals.iter().enumerate() {
        let Ok(StepResult::Event(event)) = &signal.result else { continue };
        let group = group_of(function, signal.step);
        let place = (event.meta.position.offset, event.meta.index);
        if *takers.entry(place).or_insert(group) != group {
            let is_in_group =
                |other: &Signal| group.is_some() && group_of(function, other.step) == group;
            return signals.iter().position(is_in_group).unwrap_or(count);
        }
    }
    signals.len()
}

/// `None` if the signal is no event.
fn time_of_event(signal: &Signal) -> Option<Timestamp> {
    match &signal.result {
        Ok(StepResult::Event(event)) => Some(event.meta.at),
        _ => None,
    }
}
