//! One saga in memory: its state in the journal, and the changes that are not committed yet.
//!
//! A worker or an operator's request loads an [`Instance`], and [pushes](Instance::push) events to it. Each event
//! changes the history at once, and waits in the pending writes. The caller then takes those writes, commits them as
//! one effect, and tells the instance about the commit. If the commit fails, the instance is ahead of the journal and
//! must be loaded again.
//!
//! This file has the type and the changes. [`loading`] reads a saga from the journal, and [`effect`] turns the changes
//! into the writes of an effect.

mod effect;
mod loading;

use std::time::Duration;

use catga_vocabulary::{Condition, Offset, StreamName, Timestamp};

use super::event::{RunStart, RunSummary, SagaChange, SagaEvent};
use super::failure_records::StepFailures;
use super::note::Note;
use super::run_history::RunHistory;
use crate::command::Commands;
use crate::command::commit::Writes;
use crate::command::streams::retention_queue::RetentionQueue;
use crate::sagas::waits::cursors::CursorRecords;
use crate::sagas::{SagaId, SagaRecord};
use crate::scheduler::time::Now;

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
    /// The keys of the pointers (the records that tell the scheduler when a work item is due) for which the scheduler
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
            self.write_receipts(step, event);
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
    pub(crate) fn end(&mut self, commands: &Commands, now: Now) {
        self.push(now.wall, 0, SagaChange::Ended(self.record.run_start));

        let is_kept_forever = commands.node.limits.ended_sagas == Duration::MAX;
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
}
