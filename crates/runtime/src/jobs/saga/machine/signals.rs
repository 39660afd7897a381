//! The signals that wake a saga: a cancel request, an awaited event, or the end of a child.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use catga_core::saga::{Action, StepResult};
use catga_core::{Boundary, Fault, FaultCode, Offset, RecordedEvent, StreamName, Timestamp};
use catga_journal::{Journal, KeptFrom};

use super::Machine;
use super::open_steps::Group;
use crate::base::race::yield_now;
use crate::command::catalog::AttemptResult;
use crate::command::stored::{encode, read, unreadable};
use crate::jobs::agenda::time::Now;
use crate::jobs::saga::event::{EventCursor, SagaChange, StepKind};
use crate::jobs::saga::event_waits::{WaitRecord, wait_key};
use crate::jobs::saga::instance::Instance;
use crate::jobs::saga::{EventWaits, SagaId};

/// The number of events in one read.
const PAGE: usize = 64;

/// A result, with the offset and the index at which it was recorded.
type Signal = ((Offset, u32), u32, AttemptResult);

/// The first open step that waits for some events.
struct EventWait {
    step: u32,
    stream: StreamName,
    matches: fn(&RecordedEvent) -> bool,
    cursor: EventCursor,
}

impl Machine<'_> {
    /// Takes the due pointers, and reads the cancel request. A pointer is removed only after its signal has been read.
    pub(in crate::jobs::saga) async fn wake(
        &mut self,
        pointers: &[StreamName],
    ) -> Result<(), Fault> {
        let (journal, saga) = (&self.agenda.committer.journal, &mut self.saga);
        for pointer in pointers {
            if journal.record(pointer).await?.is_some() {
                saga.pointers.push(pointer.clone());
            }
        }
        let cancel_key = &*self.cancel_key.get_or_insert_with(|| saga.id.cancel_key());
        if let Some(request) = journal.record(cancel_key).await? {
            self.cancel = Some(String::from_utf8_lossy(&request.value).into_owned());
            if saga.has_ended() {
                saga.pending.delete(cancel_key.clone());
            }
        }
        self.has_unread_signals |= !saga.pointers.is_empty() && !pointers.is_empty();
        Ok(())
    }

    /// Reads the events and the children that the saga waits for. The waits must be committed, so that a later event
    /// wakes the saga.
    pub(in crate::jobs::saga) async fn read_signals(
        &mut self,
        watcher: &EventWaits,
    ) -> Result<(), Fault> {
        let journal = &*self.agenda.committer.journal;
        self.held_waits.clear();
        let has_renewed_waits = self.renew_waits(journal).await?;
        let waits = self.event_waits(journal).await?;
        waits.iter().for_each(|wait| watcher.watch(&wait.stream, journal));
        let (now, end) = (Now::of(&self.agenda.committer), journal.applied().get());
        let mut signals = self.ended_children(journal).await?;
        self.saga.tidy_cursors(journal).await?;
        for wait in waits {
            if let Some(event) = wait.find(journal, end).await? {
                let place = (event.meta.position.offset, event.meta.index);
                signals.push((place, wait.step, Ok(StepResult::Event(Box::new(event)))));
            } else if let Some((offset, at, fault)) = wait.ended(journal, end).await? {
                self.stream_ends.insert(wait.step, at);
                // Sorts after the stream's last event, which another step may wait for.
                signals.push(((offset, u32::MAX), wait.step, Ok(StepResult::Fault(fault))));
                continue;
            }
            if wait.began_too_late(journal, &self.saga.id).await? {
                self.agenda.committer.misses.report_saga(&self.saga.id.to_string(), &wait.stream);
            }
        }
        signals.sort_by_key(|(place, ..)| *place);
        // Signals after `end` wait for the next read: a stream that was read first may have an earlier event by now.
        let later = signals.split_off(signals.partition_point(|((offset, _), ..)| *offset <= end));
        self.results.extend(signals.into_iter().map(|(_, step, result)| (step, result)));
        // An event between this read and the effect that renews its wait may wake nothing.
        self.has_unread_signals = !later.is_empty() || has_renewed_waits;
        self.signals_read = now;
        Ok(())
    }

    /// Rewrites the waits that another build has recorded. Returns true if the function holds one of them.
    async fn renew_waits(&mut self, journal: &dyn Journal) -> Result<bool, Fault> {
        let Instance { id, history, pending, has_former_waits, .. } = &mut self.saga;
        let is_due = std::mem::take(has_former_waits) && history.outcome.is_none();
        let Some(build) = self.agenda.committer.host.build_id().filter(|_| is_due) else {
            return Ok(false);
        };
        let mut is_held = false;
        for (step, number) in history.steps.iter().zip(0..) {
            if step.plan.kind() != StepKind::Event || !step.is_open() {
                continue;
            }
            let key = wait_key(&step.plan.target, number, id);
            let Some((offset, wait)) = read::<WaitRecord>(journal, &key).await? else { continue };
            let request = self.function.as_ref().and_then(|function| function.open.get(&number));
            let matcher = request.and_then(|(_, request)| match &request.action {
                Action::Event(matcher) => Some(matcher),
                _ => None,
            });
            if let Some(renewed) = wait.renewed(offset, matcher, build) {
                pending.put(key, encode(&renewed));
                is_held |= matcher.is_some();
            }
        }
        Ok(is_held)
    }

    /// Marks the signals as unread if the function awaits a held wait again, or before a timer fires, since a wake-up
    /// may be late.
    pub(super) fn check_signals(&mut self) {
        let Some(function) = &self.function else { return };
        let is_held = |step: u32| function.open.contains_key(&step);
        let is_due = |due| self.now.has_reached(due) && !self.signals_read.has_reached(due);
        let is_stale = self.open.steps(Group::Wait).any(is_held)
            && self.timers().map(|(_, due)| due).chain(self.deadline()).any(is_due);
        self.has_unread_signals |=
            is_stale || self.held_waits.iter().any(|step| function.awaits(*step));
    }

    /// True if the function awaits an open wait. Otherwise adds the wait to `held_waits`.
    fn probe_wait(&mut self, step: u32) -> bool {
        let is_awaited = self.function.as_mut().is_some_and(|function| function.probe(step));
        self.held_waits.extend((!is_awaited).then_some(step));
        is_awaited
    }

    async fn ended_children(&mut self, journal: &dyn Journal) -> Result<Vec<Signal>, Fault> {
        let mut signals = Vec::new();
        for step in self.saga.history.children.clone() {
            let id = SagaId::of_job(&self.saga.history.step(step).plan.target);
            // Until the outcome, the function or a new release may still ask for the answer.
            let has_outcome = self.saga.history.outcome.is_some();
            if journal.record(id.stream()).await?.is_some()
                || !(has_outcome || self.probe_wait(step))
            {
                continue;
            }
            let child = Instance::load(journal, &id).await?;
            let answered =
                child.as_ref().and_then(|child| Some((child.loaded_upto, child.history.answer()?)));
            let (offset, answer) =
                answered.ok_or_else(|| unreadable(id.stream(), "it has no answer"))?;
            match has_outcome {
                false => signals.push(((offset, 0), step, self.recorded(step, answer))),
                true => self.push(step, SagaChange::ChildEnded(answer.is_success())),
            }
        }
        Ok(signals)
    }

    async fn event_waits(&mut self, journal: &dyn Journal) -> Result<Vec<EventWait>, Fault> {
        let open = self.function.iter().flat_map(|function| &function.open);
        let mut awaited: Vec<_> = open
            .filter_map(|(step, (_, request))| match &request.action {
                Action::Event(matcher) => Some((*step, matcher.clone())),
                _ => None,
            })
            .collect();
        awaited.retain(|(step, _)| self.probe_wait(*step));
        let (saga, mut waits) = (&self.saga, BTreeMap::new());
        for (step, matcher) in &awaited {
            let plan = &saga.history.step(*step).plan;
            if let Entry::Vacant(entry) = waits.entry((matcher.names, &plan.target)) {
                let cursor = saga.event_cursor(journal, plan, matcher.names).await?;
                let stream = StreamName::from_stored(plan.target.as_str());
                entry.insert(EventWait { step: *step, stream, matches: matcher.matches, cursor });
            }
        }
        self.shared_waits = waits.len() < awaited.len();
        Ok(waits.into_values().collect())
    }
}

impl EventWait {
    /// The offset and time of the stream's end, and the fault for this wait; none unless the stream ended by `end`.
    async fn ended(
        &self,
        journal: &dyn Journal,
        end: Offset,
    ) -> Result<Option<(Offset, Timestamp, Fault)>, Fault> {
        let stream = &self.stream;
        let page = journal.stream_page_before(stream, Offset(u64::MAX), 1).await?;
        let last = page.events.iter().find(|event| event.boundary() == Some(Boundary::End));
        let last = last.map(|event| (event.meta.position.offset, event.meta.at));
        let Some((offset, at)) = last.filter(|(offset, _)| *offset <= end) else { return Ok(None) };
        let (code, what) = match self.forgotten_at(journal).await?.is_some() {
            true => (FaultCode::Forgotten, "has ended, and its earlier events are forgotten"),
            false => (FaultCode::StreamEnded, "has ended without the awaited event"),
        };
        Ok(Some((offset, at, Fault::new(code, format!("stream {stream} {what}")))))
    }

    /// The offset at which events were forgotten that may have matched this wait.
    async fn forgotten_at(&self, journal: &dyn Journal) -> Result<Option<Offset>, Fault> {
        let Some(mark) = journal.record(&KeptFrom::key(&self.stream)).await? else {
            return Ok(None);
        };
        let may_have_counted = KeptFrom::decode(&mark.value).is_some_and(|kept| {
            kept.offset.0 >= self.cursor.offset && kept.version > self.cursor.version + 1
        });
        Ok(may_have_counted.then_some(mark.offset))
    }

    /// True if such events were forgotten before the wait was recorded. A recorded wait blocks their retention.
    async fn began_too_late(&self, journal: &dyn Journal, saga: &SagaId) -> Result<bool, Fault> {
        if journal.forgotten_upto().0 < self.cursor.offset.max(1) {
            return Ok(false);
        }
        let Some(forgotten) = self.forgotten_at(journal).await? else { return Ok(false) };
        let key = wait_key(self.stream.as_str(), self.step, saga);
        let wait = read::<WaitRecord>(journal, &key).await?;
        Ok(wait.is_none_or(|(offset, wait)| wait.since.unwrap_or(offset.0) > forgotten.0))
    }

    async fn find(
        &self,
        journal: &dyn Journal,
        end: Offset,
    ) -> Result<Option<RecordedEvent>, Fault> {
        let mut after = Offset(self.cursor.offset.saturating_sub(1));
        loop {
            let page = journal.stream_page(&self.stream, after, PAGE).await?;
            let mut later =
                page.events.into_iter().filter(|event| event.meta.version > self.cursor.version);
            let found = later.find(self.matches);
            if found.is_some() || page.upto >= end {
                return Ok(found);
            }
            after = page.upto;
            yield_now().await;
        }
    }
}
