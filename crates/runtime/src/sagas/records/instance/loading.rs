//! Reads a saga from the journal: first its record, then its failures, then the events of its current run.
//!
//! These reads are not atomic. But the record holds the stream versions at which the run begins and currently ends, and
//! later events are ignored. So the loaded run is the one at the time of the first read.

use catga_journal::Journal;
use catga_vocabulary::{Fault, Offset, RecordedEvent};

use super::Instance;
use crate::command::stored::{StoredCommand, read, unreadable};
use crate::sagas::records::event::{SagaChange, SagaEvent};
use crate::sagas::records::failure_records::StepFailures;
use crate::sagas::records::run_details::RunDetails;
use crate::sagas::records::run_history::RunHistory;
use crate::sagas::{SagaId, SagaRecord};
use crate::scheduler::downtime::Downtimes;

impl Instance {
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
}
