use std::time::Duration;

use catga_core::sorted::sort;
use catga_core::{Condition, Fault, Offset, StreamName, Timestamp};
use catga_journal::Journal;

use super::event::{RunStart, RunSummary, SagaChange, SagaEvent};
use super::failure_records::StepFailures;
use super::note::Note;
use super::run_details::RunDetails;
use super::run_history::RunHistory;
use crate::command::Commands;
use crate::command::commit::{Writes, changed_meanwhile};
use crate::command::stored::{StoredCommand, encode, read, unreadable};
use crate::command::streams::retention_queue::RetentionQueue;
use crate::sagas::job::QUEUE;
use crate::sagas::waits::cursors::CursorRecords;
use crate::sagas::{SagaId, SagaRecord};
use crate::scheduler::downtime::Downtimes;
use crate::scheduler::pointer::PointerValue;
use crate::scheduler::time::{Clock, Now, Time};

const LOG_TARGET: &str = "catga_runtime::jobs::saga::instance";

/// The maximum number of steps in a run.
pub(crate) const STEPS_MAX: usize = 10_000;

/// The maximum total size of the events of a run.
pub(crate) const RUN_BYTES_MAX: usize = 16 << 20;

/// A loaded saga, with the pending changes for its next effect.
#[derive(Debug)]
pub(crate) struct Instance {
    pub(crate) id: SagaId,
    pub(crate) history: RunHistory,
    pub(crate) record: SagaRecord,
    pub(crate) failures: StepFailures,
    /// The record in the journal; none before the saga begins and after it ends.
    stored: Option<(Offset, SagaRecord)>,
    /// The offset of the last event that was loaded.
    pub(crate) loaded_upto: Offset,
    pub(crate) pending: Writes,
    pub(crate) pending_bytes: usize,
    /// The pointers that the worker has received. The next effect removes them.
    pub(crate) pointers: Vec<StreamName>,
    pub(crate) cursor_records: CursorRecords,
    /// True if the saga may have waits that another build has recorded.
    pub(crate) has_former_waits: bool,
}

impl Instance {
    /// A saga whose history is not loaded.
    pub(crate) fn of_record(id: SagaId, stored: Option<(Offset, SagaRecord)>) -> Self {
        Self {
            id,
            history: RunHistory::default(),
            record: stored.clone().unwrap_or_default().1,
            failures: StepFailures::default(),
            stored,
            loaded_upto: Offset::ZERO,
            pending: Writes::default(),
            pending_bytes: 0,
            pointers: Vec::new(),
            cursor_records: CursorRecords::Absent,
            has_former_waits: false,
        }
    }

    /// A new saga that is due at once.
    pub(crate) fn begin(commands: &Commands, id: SagaId, began: RunStart) -> Self {
        let mut saga = Self::of_record(id, None);
        let now = Now::of(commands);
        saga.pending.conditions.push(Condition::StreamAbsent { stream: saga.id.stream().clone() });
        saga.record.incarnation = commands.node.journal.incarnation();
        saga.record.alarms = vec![now.ready()];
        saga.push(now.wall, 0, SagaChange::Began(Box::new(began)));
        saga
    }

    /// Reads the current run of a saga; none if the saga does not exist.
    pub(crate) fn load(
        journal: &dyn Journal,
        id: &SagaId,
    ) -> impl Future<Output = Result<Option<Self>, Fault>> + Send {
        Self::load_into(journal, id, true, None)
    }

    /// The same. It also folds the events into `details`.
    /// Without `ended_run`, it reads only the last event of a saga that has ended.
    pub(crate) async fn load_into(
        journal: &dyn Journal,
        id: &SagaId,
        ended_run: bool,
        mut details: Option<&mut RunDetails>,
    ) -> Result<Option<Self>, Fault> {
        let stream = id.stream();
        let stored = read::<SagaRecord>(journal, stream).await?;
        let mut saga = Self::of_record(id.clone(), stored);
        saga.failures = StepFailures::load(journal, id, &saga.record).await?;
        if saga.stored.is_none() {
            let page = journal.stream_page_before(stream, Offset(u64::MAX), 1).await?;
            let Some(last) = page.events.first() else { return Ok(None) };
            let Some(SagaChange::Ended(run_start)) = SagaEvent::of(last)?.change else {
                // The saga began between the two reads, so it did not exist at the first.
                return Ok(None);
            };
            (saga.record.run_start, saga.record.version) = (run_start, last.meta.version);
            if !ended_run {
                saga.history.ended_at = Some(last.meta.at);
                return Ok(Some(saga));
            }
        }
        let events = journal.stream_after(stream, saga.record.run_start).await?.events;
        let is_forgotten =
            events.first().is_some_and(|it| it.meta.version > saga.record.run_start + 1);
        let apply = if is_forgotten { RunHistory::apply_remaining } else { RunHistory::apply };
        for event in events.iter().take_while(|event| event.meta.version <= saga.record.version) {
            let unknown =
                || unreadable(stream, format!("unknown event `{}`; upgrade this node", event.name));
            let decoded = SagaEvent::of(event)?;
            if let Some(details) = &mut details {
                details.apply(&decoded, &event.meta);
            }
            apply(&mut saga.history, decoded).ok_or_else(unknown)?;
            saga.loaded_upto = event.meta.position.offset;
            saga.history.began.events_from.get_or_insert(saga.loaded_upto.0);
        }
        if is_forgotten {
            // The context is forgotten with the first event, but the effect of the answer has its tenant.
            saga.history.began.context.tenant = events[0].meta.tenant.as_deref().map(str::to_owned);
        }
        (saga.cursor_records, saga.has_former_waits) = (saga.cursor_records_at_load(), true);
        if saga.history.counts_downtimes() || saga.failures.counts_downtimes() {
            let downtimes = Downtimes::read(journal).await?;
            saga.history.apply_downtimes(&downtimes);
            saga.failures.apply_downtimes(&downtimes);
        }
        Ok(Some(saga))
    }

    /// Reads the input of the first run.
    pub(crate) async fn first_input(&self, journal: &dyn Journal) -> Result<StoredCommand, Fault> {
        if self.history.began.run == 0 {
            return Ok(self.history.began.input.clone());
        }
        let stream = self.id.stream();
        let page = journal.stream_page(stream, Offset::ZERO, 1).await?;
        let first = page.events.first().map(SagaEvent::of);
        match first.transpose()?.and_then(|event| event.change) {
            Some(SagaChange::Began(began)) => Ok(began.input),
            _ => Err(unreadable(
                stream,
                "the stream does not start with the event that begins the saga",
            )),
        }
    }

    /// True if no other effect has changed the saga since its last commit.
    pub(crate) async fn is_current(&self, journal: &dyn Journal) -> Result<bool, Fault> {
        let head = journal.record(self.id.stream()).await?;
        Ok(head.map(|head| head.offset) == self.stored.as_ref().map(|(offset, _)| *offset))
    }

    /// Makes `writes` depend on the saga being as it was loaded.
    pub(crate) fn require_unchanged(&self, writes: &mut Writes) {
        writes.require(self.id.stream().clone(), self.stored.as_ref().map(|(offset, _)| *offset));
    }

    pub(crate) fn has_ended(&self) -> bool {
        self.history.ended_at.is_some()
    }

    /// Identifies a step or its compensation for the jobs that it creates. It is not the number of the step, which
    /// depends on the order in which parallel steps end.
    pub(crate) fn origin(&self, step: u32, identity: u64) -> String {
        self.origin_as(step, identity, self.history.outcome.is_some())
    }

    pub(crate) fn origin_as(&self, step: u32, identity: u64, is_compensation: bool) -> String {
        let run = self.history.began.run;
        let equal_ones = self.history.repetition(step, identity);
        format!("{}/{run}/{identity:x}/{equal_ones}/{is_compensation}", self.id.stream())
    }

    /// Adds an event to the history and to the next effect.
    #[inline]
    pub(crate) fn push(&mut self, at: Timestamp, step: u32, change: SagaChange) {
        self.push_noted(at, step, change, None);
    }

    /// As [`push`](Self::push), with a note for operators.
    pub(crate) fn push_noted(
        &mut self,
        at: Timestamp,
        step: u32,
        change: SagaChange,
        note: Option<Box<Note>>,
    ) {
        if let SagaChange::Began(began) = &change {
            let record = &mut self.record;
            (record.run_start, record.digest, record.began_ms) =
                (record.version, began.digest, at.as_millis());
            record.tuple_order = began.tuple_order;
        }
        let summary = matches!(change, SagaChange::Ended(_)).then(|| {
            let RunHistory { began, began_at, .. } = &self.history;
            Box::new(RunSummary {
                digest: began.digest,
                began_ms: began_at.as_millis(),
                run: began.run,
                tuple_order: began.tuple_order,
            })
        });
        let got = if let SagaChange::Completed(result) = &change { result.event } else { None };
        let event = SagaEvent { at_ms: at.as_millis(), step, change: Some(change), summary, note };
        let bytes = self.append(&event);
        let history = &mut self.history;
        history.apply_sized(bytes, event).expect("a new event is about a planned step");
        self.record.is_compensating = history.outcome.is_some();
        self.record.is_half_full =
            history.steps.len() > STEPS_MAX / 2 || history.bytes > RUN_BYTES_MAX / 2;
        if let Some(event) = got {
            self.share_cursor(step);
            self.write_receipts(step, event);
        }
    }

    /// Returns the length of its encoding, without the format byte.
    fn append(&mut self, event: &SagaEvent) -> usize {
        let event = event.to_event(self.id.stream());
        let bytes = event.payload.len() - 1;
        self.pending_bytes += event.payload.len() + event.stream.as_str().len();
        self.pending.events.push(event);
        self.record.version += 1;
        self.record.retried_block_ms = 0;
        bytes
    }

    /// Resumes a paused or stuck saga.
    pub(crate) fn unblock(&mut self, now: Now) {
        self.failures.clear();
        (self.record.block, self.record.alarms) = (None, vec![now.ready()]);
    }

    /// Records the end, and schedules the forgetting of the steps.
    pub(crate) fn end(&mut self, commands: &Commands, now: Now) {
        self.push(now.wall, 0, SagaChange::Ended(self.record.run_start));
        if commands.node.limits.ended_sagas != Duration::MAX {
            let stream = self.id.stream();
            let version = self.record.version;
            RetentionQueue::Sagas.push(now.journal_ms, stream, version, &mut self.pending);
        }
    }

    /// True if an effect must be committed before the saga continues or waits.
    pub(crate) fn has_changes(&self) -> bool {
        let is_changed = self.stored.as_ref().is_some_and(|(_, stored)| *stored != self.record);
        is_changed
            || self.failures.has_changes()
            || !self.pending.records.is_empty()
            || !(self.pointers.is_empty() || self.record.is_running())
    }

    /// Takes the next effect. The saga must be loaded again unless that is [`committed`](Self::committed).
    pub(crate) fn take_writes(&mut self) -> Writes {
        let mut writes = std::mem::take(&mut self.pending);
        let key = self.id.stream();
        self.pending_bytes = 0;
        self.require_unchanged(&mut writes);
        if self.has_ended() {
            self.failures.clear();
        }
        self.failures.write(&self.id, &mut self.record, &mut writes);
        if self.has_ended() {
            self.record.alarms.clear();
            writes.delete(key.clone());
        } else {
            writes.put(key.clone(), encode(&self.record));
        }
        let former = self.stored.as_ref().map_or(&[][..], |(_, stored)| &stored.alarms);
        let mut removed = std::mem::take(&mut self.pointers);
        if removed.is_empty() && *former == self.record.alarms {
            return writes;
        }
        let pointer = |alarm: &Time| QUEUE.pointer(*alarm, 0, self.id.job());
        for alarm in &self.record.alarms {
            let key = pointer(alarm);
            // Rewrites a timer that the scanner has passed but that is not due, as after a clock is set back.
            let is_passed = alarm.clock() != Clock::Ready && removed.contains(&key);
            removed.retain(|other| *other != key);
            if is_passed || !former.contains(alarm) {
                writes.put(key, PointerValue::of(*alarm, "", None));
            }
        }
        let is_kept = |former: &Time| {
            self.record.alarms.iter().any(|it| (it.clock(), it.ms) == (former.clock(), former.ms))
        };
        removed.extend(former.iter().filter(|alarm| !is_kept(alarm)).map(pointer));
        sort(&mut removed);
        removed.dedup();
        removed.into_iter().for_each(|key| writes.delete(key));
        writes
    }

    pub(crate) fn committed(&mut self, offset: Offset) {
        let was_blocked = self.stored.as_ref().is_some_and(|(_, stored)| stored.block.is_some());
        if let Some(block) = self.record.block.as_ref().filter(|_| !was_blocked) {
            let state = self.record.state().as_str();
            let correlation_id = self.history.began.context.correlation.as_deref();
            tracing::error!(target: LOG_TARGET, saga = %self.id, state, reason = block.reason, correlation_id, "a saga is blocked; see `sagas show`");
        }
        self.stored = (!self.has_ended()).then(|| (offset, self.record.clone()));
    }

    /// Notes that the first effect was committed, and sets what [`load`](Self::load) would read from it.
    pub(crate) fn begun(&mut self, offset: Offset) {
        self.committed(offset);
        self.loaded_upto = offset;
        self.history.began.events_from.get_or_insert(offset.0);
    }

    /// The effect that adds only `event` to the stored saga. Dropping it leaves the instance unchanged.
    pub(crate) fn draft(&self, event: Option<&SagaEvent>) -> Writes {
        let mut draft = Self::of_record(self.id.clone(), self.stored.clone());
        event.into_iter().for_each(|event| _ = draft.append(event));
        draft.take_writes()
    }

    /// Notes that a [`draft`](Self::draft) was committed and its event pushed. Fails if the number of pushed events
    /// differs from the draft's: the record's version would not match the stream, so the saga must be reloaded.
    pub(crate) fn draft_committed(&mut self, offset: Offset, has_event: bool) -> Result<(), Fault> {
        if self.pending.events.len() != usize::from(has_event) {
            return Err(changed_meanwhile());
        }
        self.pending.events.clear();
        self.pending_bytes = 0;
        if let Some((at, stored)) = &mut self.stored {
            (*at, stored.version) = (offset, self.record.version);
        }
        Ok(())
    }
}
