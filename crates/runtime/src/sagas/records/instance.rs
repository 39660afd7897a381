//! One saga in memory: its state in the journal, and the changes that are not committed yet.
//!
//! A worker or an operator's request loads an [`Instance`], and [pushes](Instance::push) events to it. Each event
//! changes the history at once, and waits in the pending writes. The caller then takes those writes, commits them as
//! one effect, and tells the instance about the commit. If the commit fails, the instance is ahead of the journal and
//! must be loaded again.
//!
//! # Loading
//!
//! A load reads the saga's record, then its failures, then the events of its current run. These reads are not atomic.
//! But the record holds the stream versions at which the run begins and currently ends, and later events are ignored.
//! So the loaded run is the one at the time of the first read.
//!
//! # The effect
//!
//! Besides the new events, the effect writes the saga's record. It also keeps one *pointer* for each of the record's
//! *alarms* (due times). A pointer is a small record by which the scheduler finds a due saga.
//!
//! The effect has the condition that the saga's record is unchanged. So if two nodes run the same saga, only one effect
//! counts.

use std::time::Duration;

use catga_journal::Journal;
use catga_vocabulary::{Condition, Fault, Offset, RecordedEvent, StreamName, Timestamp};

use super::event::{RunStart, RunSummary, SagaChange, SagaEvent};
use super::failure_records::StepFailures;
use super::note::Note;
use super::run_details::RunDetails;
use super::run_history::RunHistory;
use crate::base::context::NodeContext;
use crate::command::Commands;
use crate::command::commit::{Writes, changed_meanwhile};
use crate::command::stored::{StoredCommand, encode, read, unreadable};
use crate::command::streams::retention_queue::RetentionQueue;
use crate::sagas::scheduled::QUEUE;
use crate::sagas::waits::cursors::CursorRecords;
use crate::sagas::waits::receipts::write_receipts;
use crate::sagas::{SagaId, SagaRecord};
use crate::scheduler::downtime::Downtimes;
use crate::scheduler::pointer::PointerValue;
use crate::scheduler::time::{Clock, Now, Time};

/// The maximum number of steps in a run.
pub(crate) const STEPS_MAX: usize = 10_000;

/// The maximum total size of the events of a run.
pub(crate) const RUN_BYTES_MAX: usize = 16 << 20;

/// A loaded saga, with the pending changes for its next effect.
#[derive(Debug)]
pub(crate) struct Instance {
    pub(crate) id: SagaId,
    /// The current run, including the pending events.
    pub(crate) history: RunHistory,
    /// The record as the next effect will write it.
    pub(crate) record: SagaRecord,
    pub(crate) failures: StepFailures,
    /// The record as it is in the journal, with the offset of the effect that wrote it. `None` before the saga begins
    /// and after it ends.
    stored: Option<(Offset, SagaRecord)>,
    /// The offset of the last event that was loaded.
    pub(crate) loaded_upto: Offset,
    /// The events, records and conditions for the next effect. `take_writes` adds the saga's record and its pointers.
    pub(crate) pending: Writes,
    /// An estimate of the size of `pending`.
    pub(crate) pending_bytes: usize,
    /// The keys of the pointers (the records that tell the scheduler when a saga is due) for which the scheduler
    /// has woken this saga's worker. The next effect deletes them.
    pub(crate) pointers: Vec<StreamName>,
    /// Whether the saga may have [cursor records](crate::sagas::waits::cursors), which say up to where it or its
    /// children have received events. It must remove them before it ends.
    pub(crate) cursor_records: CursorRecords,
    /// True if the machine must check whether the saga's wait records need rewriting. Each wait for an event has such a
    /// record, with the names of the awaited events. Another build may have written it with other names.
    pub(crate) has_former_waits: bool,
}

impl Instance {
    /// A saga of which only the record is known. Its history and its failures are empty.
    pub(crate) fn of_record(id: SagaId, stored: Option<(Offset, SagaRecord)>) -> Self {
        let (_, record) = stored.clone().unwrap_or_default();
        Self {
            id,
            history: RunHistory::default(),
            record,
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

    /// A new saga that is due at once. It exists once its first effect is committed.
    pub(crate) fn begin(commands: &Commands, id: SagaId, began: RunStart) -> Self {
        let mut saga = Self::of_record(id, None);
        let now = Now::of(commands);

        // Require that the stream is absent, so that the key of an ended saga cannot be used again. A condition on the
        // record would not be enough, since an ended saga has no record.
        saga.pending.conditions.push(Condition::StreamAbsent { stream: saga.id.stream().clone() });
        saga.record.incarnation = commands.node.journal.incarnation();
        saga.record.alarms = vec![now.ready()];
        saga.push(now.wall, 0, SagaChange::Began(Box::new(began)));
        saga
    }

    pub(crate) fn has_ended(&self) -> bool {
        self.history.ended_at.is_some()
    }

    /// A unique name for `step`, or for its compensation once the function has ended. The keys of the jobs, children
    /// and remote calls of the step are derived from this name.
    ///
    /// The name contains the step's [`identity`](super::event::Plan::identity) and not its number, since the number
    /// depends on the order in which parallel steps end.
    pub(crate) fn origin(&self, step: u32, identity: u64) -> String {
        let is_compensation = self.history.outcome.is_some();
        self.origin_as(step, identity, is_compensation)
    }

    /// Like [`origin`](Self::origin), but the caller chooses between the step and its compensation.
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

    /// Like [`push`](Self::push), with a note for operators.
    pub(crate) fn push_noted(
        &mut self,
        at: Timestamp,
        step: u32,
        mut change: SagaChange,
        note: Option<Box<Note>>,
    ) {
        if let SagaChange::Began(began) = &mut change {
            began.is_strict = true;
            self.record.run_start = self.record.version;
            self.record.digest = began.digest;
            self.record.began_ms = at.as_millis();
            self.record.tuple_order = began.tuple_order;
        }
        let summary = matches!(change, SagaChange::Ended(_)).then(|| self.summary());
        let received_event =
            if let SagaChange::Completed(result) = &change { result.event } else { None };

        let event = SagaEvent { summary, note, ..SagaEvent::new(at, step, change) };
        let bytes = self.append(&event);
        let history = &mut self.history;
        history.apply_sized(bytes, event).expect("a new event is about a planned step");
        self.record.is_compensating = history.outcome.is_some();
        self.record.is_half_full =
            history.steps.len() > STEPS_MAX / 2 || history.bytes > RUN_BYTES_MAX / 2;

        // If a wait has received an event, note that in the same effect, so that related sagas (such as a later
        // sibling, or the saga of the next instalment) do not take the same event.
        if let Some(event) = received_event {
            self.share_cursor(step);
            write_receipts(self, step, event);
        }
    }

    fn summary(&self) -> Box<RunSummary> {
        let RunHistory { began, began_at, .. } = &self.history;
        Box::new(RunSummary {
            digest: began.digest,
            began_ms: began_at.as_millis(),
            run: began.run,
            tuple_order: began.tuple_order,
            request: began.request,
        })
    }

    /// Adds `event` to the next effect, but not to the history. Returns the size of its encoding, without the format
    /// byte.
    fn append(&mut self, event: &SagaEvent) -> usize {
        let event = event.to_event(self.id.stream());
        let bytes = event.payload.len() - 1;
        self.pending_bytes += event.payload.len() + event.stream.as_str().len();
        self.pending.events.push(event);

        self.record.version += 1;
        self.record.retried_block_ms = 0;
        bytes
    }

    /// Makes a paused or stuck saga due at once, with no failed attempts counted against its steps.
    pub(crate) fn unblock(&mut self, now: Now) {
        self.failures.clear();
        self.record.block = None;
        self.record.alarms = vec![now.ready()];
    }

    /// Records the end of the saga, and queues it for the retention that will forget its steps.
    pub(crate) fn end(&mut self, node: &NodeContext, now: Now) {
        self.push(now.wall, 0, SagaChange::Ended(self.record.run_start));

        let is_kept_forever = node.limits.ended_sagas == Duration::MAX;
        if !is_kept_forever {
            let stream = self.id.stream();
            let version = self.record.version;
            RetentionQueue::Sagas.push(now.journal_ms, stream, version, &mut self.pending);
        }
    }

    /// The offset of the effect that last wrote the record; `None` if the journal has no record.
    fn stored_offset(&self) -> Option<Offset> {
        self.stored.as_ref().map(|(offset, _)| *offset)
    }

    /// Reads the current run of a saga, or the last run if the saga has ended. `None` if the saga does not exist.
    pub(crate) fn load(
        journal: &dyn Journal,
        id: &SagaId,
    ) -> impl Future<Output = Result<Option<Self>, Fault>> + Send {
        let reads_ended_run = true;
        Self::load_into(journal, id, reads_ended_run, None)
    }

    /// Like [`load`](Self::load), and also folds the events into `details`.
    ///
    /// If the saga has ended and `reads_ended_run` is false, only its last event is read. The history then has the time
    /// of the end, but neither steps nor the answer.
    pub(crate) async fn load_into(
        journal: &dyn Journal,
        id: &SagaId,
        reads_ended_run: bool,
        details: Option<&mut RunDetails>,
    ) -> Result<Option<Self>, Fault> {
        let stream = id.stream();
        let stored = read::<SagaRecord>(journal, stream).await?;
        let mut saga = Self::of_record(id.clone(), stored);
        saga.failures = StepFailures::load(journal, id, &saga.record).await?;

        // Without a record, the saga has ended or has never begun. The last event of its stream says which.
        if saga.stored.is_none() {
            let page = journal.stream_page_before(stream, Offset(u64::MAX), 1).await?;
            let Some(last) = page.events.first() else { return Ok(None) };
            let Some(SagaChange::Ended(run_start)) = SagaEvent::of(last)?.change else {
                // The saga began between the two reads, so it did not exist at the first.
                return Ok(None);
            };
            saga.record.run_start = run_start;
            saga.record.version = last.meta.version;
            if !reads_ended_run {
                saga.history.ended_at = Some(last.meta.at);
                return Ok(Some(saga));
            }
        }

        let events = journal.stream_after(stream, saga.record.run_start).await?.events;
        saga.fold_run(&events, details)?;
        saga.cursor_records = saga.cursor_records_at_load();
        saga.has_former_waits = true;

        // A downtime (a time in which no node ran) makes timers and retries due earlier. Their stored due times are
        // never rewritten, so each load subtracts the downtimes again.
        if saga.history.counts_downtimes() || saga.failures.counts_downtimes() {
            let downtimes = Downtimes::read(journal).await?;
            saga.history.apply_downtimes(&downtimes);
            saga.failures.apply_downtimes(&downtimes);
        }
        Ok(Some(saga))
    }

    /// Folds the `events` that follow the record's `run_start` into the history and into `details`.
    fn fold_run(
        &mut self,
        events: &[RecordedEvent],
        mut details: Option<&mut RunDetails>,
    ) -> Result<(), Fault> {
        let stream = self.id.stream();
        // If the run's first event is missing, retention has forgotten all events before the answer.
        let is_forgotten =
            events.first().is_some_and(|first| first.meta.version > self.record.run_start + 1);
        let apply = if is_forgotten { RunHistory::apply_remaining } else { RunHistory::apply };

        // Events above the record's version were committed after the record was read.
        for event in events.iter().take_while(|event| event.meta.version <= self.record.version) {
            let unknown =
                || unreadable(stream, format!("unknown event `{}`; upgrade this node", event.name));
            let decoded = SagaEvent::of(event)?;
            if let Some(details) = &mut details {
                details.apply(&decoded, &event.meta);
            }
            apply(&mut self.history, decoded).ok_or_else(unknown)?;

            self.loaded_upto = event.meta.position.offset;
            // If `Began` has no `events_from`, use the offset of `Began` itself, which is the first event of this loop.
            self.history.began.events_from.get_or_insert(self.loaded_upto.0);
        }

        if is_forgotten {
            // The saga's context was in the forgotten first event. The metadata of the answer still has the tenant.
            self.history.began.context.tenant = events[0].meta.tenant.as_deref().map(str::to_owned);
        }
        Ok(())
    }

    /// Reads the input of the first run, with which the saga was begun.
    pub(crate) async fn first_input(&self, journal: &dyn Journal) -> Result<StoredCommand, Fault> {
        if self.history.began.run == 0 {
            return Ok(self.history.began.input.clone());
        }

        let stream = self.id.stream();
        let page = journal.stream_page(stream, Offset::ZERO, 1).await?;
        let first = page.events.first().map(SagaEvent::of).transpose()?;
        match first.and_then(|event| event.change) {
            Some(SagaChange::Began(began)) => Ok(began.input),
            _ => Err(unreadable(
                stream,
                "the stream does not start with the event that begins the saga",
            )),
        }
    }

    /// True if no other effect has written the saga's record since this instance was loaded or last committed.
    pub(crate) async fn is_current(&self, journal: &dyn Journal) -> Result<bool, Fault> {
        let record = journal.record(self.id.stream()).await?;
        Ok(record.map(|record| record.offset) == self.stored_offset())
    }

    /// True if an effect must be committed before the saga continues or waits.
    pub(crate) fn has_changes(&self) -> bool {
        // This covers new events, since each of them raises the version in the record.
        let is_record_changed =
            self.stored.as_ref().is_some_and(|(_, stored)| *stored != self.record);

        is_record_changed
            || self.failures.has_changes()
            || !self.pending.records.is_empty()
            // The pointers that woke the saga must be deleted. A running saga can leave that to its next effect.
            || (!self.pointers.is_empty() && !self.record.is_running())
    }

    /// Adds the condition to `writes` that the saga's record is still the one that this instance knows.
    pub(crate) fn require_unchanged(&self, writes: &mut Writes) {
        writes.require(self.id.stream().clone(), self.stored_offset());
    }

    /// Takes the writes of the next effect. The caller must then call [`committed`](Self::committed) if the effect
    /// counts, and otherwise load the saga again.
    pub(crate) fn take_writes(&mut self) -> Writes {
        let mut writes = std::mem::take(&mut self.pending);
        self.pending_bytes = 0;
        self.require_unchanged(&mut writes);

        // Write the failures before encoding the record, since `failures.write` changes the record.
        if self.has_ended() {
            self.failures.clear();
        }
        self.failures.write(&self.id, &mut self.record, &mut writes);

        let key = self.id.stream();
        if self.has_ended() {
            self.record.alarms.clear();
            writes.delete(key.clone());
        } else {
            writes.put(key.clone(), encode(&self.record));
        }

        self.move_pointers(&mut writes);
        writes
    }

    /// Writes a pointer for each new alarm. Deletes the pointers of former alarms, and those that have woken the
    /// worker.
    fn move_pointers(&mut self, writes: &mut Writes) {
        let alarms = &self.record.alarms;
        let former_alarms = self.stored.as_ref().map_or(&[][..], |(_, stored)| &stored.alarms);
        let mut obsolete = std::mem::take(&mut self.pointers);
        if obsolete.is_empty() && *former_alarms == *alarms {
            return;
        }

        let pointer_of = |alarm: &Time| QUEUE.pointer(*alarm, 0, self.id.name());
        for alarm in alarms {
            let key = pointer_of(alarm);
            // The scheduler may have woken the saga for an alarm that the saga does not find due yet, for example after
            // a clock was set back. Write that pointer again, so that the scheduler wakes the saga again.
            let came_early = alarm.clock() != Clock::Ready && obsolete.contains(&key);
            obsolete.retain(|other| *other != key);
            if came_early || !former_alarms.contains(alarm) {
                writes.put(key, PointerValue::of(*alarm, ""));
            }
        }

        // Alarms with the same clock and time have the same pointer, even if their other fields differ.
        let is_kept = |former: &Time| {
            alarms.iter().any(|alarm| alarm.clock() == former.clock() && alarm.ms == former.ms)
        };
        obsolete.extend(former_alarms.iter().filter(|former| !is_kept(former)).map(pointer_of));
        obsolete.sort();
        obsolete.dedup();
        for key in obsolete {
            writes.delete(key);
        }
    }

    /// Notes that the effect from [`take_writes`](Self::take_writes) was committed at `offset`. Logs an error if that
    /// effect has blocked the saga.
    pub(crate) fn committed(&mut self, offset: Offset) {
        let was_blocked = self.stored.as_ref().is_some_and(|(_, stored)| stored.block.is_some());
        if !was_blocked && let Some(block) = &self.record.block {
            let state = self.record.state().as_str();
            let correlation_id = self.history.began.context.correlation.as_deref();
            tracing::error!(
                saga = %self.id,
                state,
                reason = block.reason,
                correlation_id,
                "a saga is blocked; see `sagas show`"
            );
        }

        self.stored = (!self.has_ended()).then(|| (offset, self.record.clone()));
    }

    /// Like [`committed`](Self::committed), for the first effect of a saga. Also sets the fields that
    /// [`load`](Self::load) would derive from the offset, so that the saga can go on without being loaded.
    pub(crate) fn begun(&mut self, offset: Offset) {
        self.committed(offset);
        self.loaded_upto = offset;
        self.history.began.events_from.get_or_insert(offset.0);
    }

    /// The writes that add only `event` to the stored saga, without changing this instance.
    ///
    /// The worker adds this draft to the effect of a step's command whose handler takes a `Tx`. The command's changes
    /// and the step's result then commit together. If the handler runs again or the effect fails, the draft is just
    /// dropped.
    ///
    /// A draft is used when the saga's function must not get the result before the commit, for example while other
    /// attempts are running.
    pub(crate) fn draft(&self, event: Option<&SagaEvent>) -> Writes {
        let mut draft = Self::of_record(self.id.clone(), self.stored.clone());
        if let Some(event) = event {
            draft.append(event);
        }
        draft.take_writes()
    }

    /// Notes that a [`draft`](Self::draft) was committed at `offset`. If the draft had an event, the caller must
    /// already have pushed the same event to this instance. This method removes it from the pending writes, so that it
    /// is not written twice.
    ///
    /// Fails if the number of pushed events differs from the draft's. The record's version would not match the stream
    /// then, so the saga must be loaded again.
    pub(crate) fn draft_committed(&mut self, offset: Offset, has_event: bool) -> Result<(), Fault> {
        if self.pending.events.len() != usize::from(has_event) {
            return Err(changed_meanwhile());
        }

        self.pending.events.clear();
        self.pending_bytes = 0;
        if let Some((stored_offset, stored)) = &mut self.stored {
            *stored_offset = offset;
            stored.version = self.record.version;
        }
        Ok(())
    }
}
