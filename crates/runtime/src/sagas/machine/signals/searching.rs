//! Searches the streams of a saga's waits, as part of a [read](super::reading) of its signals.
//!
//! It notes a wait that may miss an event, so that the saga [pauses](crate::sagas::machine::missed_events).

use std::sync::Arc;

use catga_vocabulary::saga::{EventMatcher, StepResult};
use catga_vocabulary::{Fault, FaultCode, Offset, RecordedEvent, StreamName};

use super::Signals;
use super::reading::Signal;
use crate::base::tenant_rules::TenantScope;
use crate::command::releases::catalog::Moves;
use crate::command::streams::tenants::is_built_in;
use crate::sagas::machine::event_wait::{EventWait, NextEvent, StreamEnd};
use crate::sagas::records::event::{EventCursor, MissedEvents};
use crate::sagas::records::instance::Instance;
use crate::sagas::waits::dropped_children::is_lost_with_child;
use crate::sagas::{EventWaits, SagaRuntime};
use crate::scheduler::Scheduler;

/// Why a wait may miss an event, and how a program prevents that.
const LOST_WITH_CHILD: &str = "an earlier child has received it and was then abandoned, timed out or cancelled; \
                               begin that child once, outside of its loop";
const FORGOTTEN: &str =
    "earlier events of its stream were forgotten before the wait began; choose a longer `ended`";

/// A step that waits for an event, and that the function is currently awaiting.
pub(super) struct AwaitedEvent {
    pub(super) step: u32,
    pub(super) matcher: EventMatcher,
    pub(super) may_miss_events: bool,
}

/// What the search for an awaited event needs.
pub(super) struct EventSearch {
    step: u32,
    pub(super) stream: StreamName,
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
    /// Finds the cursor at which the search for each `awaited` event begins.
    pub(super) async fn prepare_searches(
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
    pub(super) async fn search(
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
}
