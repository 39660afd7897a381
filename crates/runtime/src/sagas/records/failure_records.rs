//! Stores the failures of a saga's steps in records of their own, once several steps fail.
//!
//! Each effect of a saga rewrites its record. With all failures in it, one failed attempt would record the errors of
//! all steps again.

use catga_core::sorted::{VecMap, VecSet, sort_by_key};
use catga_core::{Fault, StreamName};
use catga_journal::Journal;

use super::record::FailingStep;
use crate::command::commit::Writes;
use crate::command::stored::{derived_key, encode};
use crate::sagas::{SagaId, SagaRecord};
use crate::scheduler::downtime::Downtimes;
use crate::scheduler::failures::Failures;
use crate::scheduler::listing::{RecordScan, ScannedRecord};
use crate::scheduler::time::{Now, Time};

/// The most failures that stay in the saga's record.
const INLINE_MAX: usize = 2;

/// The name of one saga can be the beginning of another's, so the prefix has its hash.
fn prefix(id: &SagaId) -> String {
    format!("catga.agenda/step-failures/{}/", derived_key(id.job()))
}

/// The failed attempts of the steps of a saga, indexed so that no effect walks them all. Most sagas have none.
#[derive(Debug, Default)]
pub(crate) struct StepFailures(Option<Box<Table>>);

#[derive(Debug, Default)]
struct Table {
    by_step: VecMap<u32, Box<Failures>>,
    /// By the journal time of the next attempt.
    by_time: VecSet<(u64, u32)>,
    by_attempts: VecSet<(u64, u32)>,
    /// The steps that the next effect must write.
    changed: VecSet<u32>,
}

impl StepFailures {
    pub(crate) async fn load(
        journal: &dyn Journal,
        id: &SagaId,
        record: &SagaRecord,
    ) -> Result<Self, Fault> {
        let mut all = Self::default();
        for FailingStep { step, failures } in &record.failures {
            all.change(*step, |it| it.clone_from(failures));
        }
        if record.has_failure_records {
            let prefix = prefix(id);
            let mut scan = RecordScan::new(journal, &prefix, "");
            while let Some(ScannedRecord { name, record, .. }) = scan.next::<Failures>().await? {
                if let Ok(step) = name.parse() {
                    all.change(step, |it| *it = record);
                }
            }
        }
        all.0.iter_mut().for_each(|table| table.changed.clear());
        Ok(all)
    }

    pub(crate) fn get(&self, step: u32) -> Option<&Failures> {
        self.0.as_ref()?.by_step.get(&step).map(Box::as_ref)
    }

    pub(crate) fn attempts(&self, step: u32) -> u32 {
        self.get(step).map_or(0, |it| it.attempts)
    }

    /// False during the pause after a failure.
    pub(crate) fn is_due(&self, step: u32, now: Now) -> bool {
        self.get(step).is_none_or(|it| now.has_reached(it.next_attempt))
    }

    /// The time of the first retry that is not due yet.
    pub(crate) fn next_retry(&self, now: Now) -> Option<Time> {
        let by_time = &self.0.as_ref()?.by_time;
        let (_, step) = by_time.get(by_time.partition_point(|(ms, _)| *ms <= now.journal_ms))?;
        Some(self.get(*step)?.next_attempt)
    }

    /// True if a downtime may bring a retry forward.
    pub(super) fn counts_downtimes(&self) -> bool {
        let mut all = self.0.iter().flat_map(|table| table.by_step.values());
        all.any(|it| it.next_attempt.set_after.is_some())
    }

    /// Brings the retries forward. That is no change to write, since each load does it.
    pub(super) fn apply_downtimes(&mut self, downtimes: &Downtimes) {
        let Some(table) = self.0.as_deref_mut() else { return };
        table.by_time.clear();
        for (step, failures) in table.by_step.iter_mut() {
            failures.next_attempt = downtimes.apply(failures.next_attempt);
            table.by_time.insert((failures.next_attempt.ms, *step));
        }
    }

    pub(crate) fn change<T>(&mut self, step: u32, change: impl FnOnce(&mut Failures) -> T) -> T {
        let mut failures = self.remove(step).unwrap_or_default();
        let result = change(&mut failures);
        self.insert(step, failures);
        result
    }

    fn insert(&mut self, step: u32, failures: Box<Failures>) {
        let table = self.0.get_or_insert_default();
        table.by_time.insert((failures.next_attempt.ms, step));
        table.by_attempts.insert((u64::from(failures.attempts), step));
        table.by_step.insert(step, failures);
        table.changed.insert(step);
    }

    pub(crate) fn remove(&mut self, step: u32) -> Option<Box<Failures>> {
        let table = self.0.as_mut()?;
        let failures = table.by_step.remove(&step)?;
        table.by_time.remove(&(failures.next_attempt.ms, step));
        table.by_attempts.remove(&(u64::from(failures.attempts), step));
        table.changed.insert(step);
        Some(failures)
    }

    pub(crate) fn clear(&mut self) {
        while let Some(&(_, step)) = self.0.as_ref().and_then(|table| table.by_time.last()) {
            self.remove(step);
        }
    }

    pub(crate) fn has_changes(&self) -> bool {
        self.0.as_ref().is_some_and(|table| !table.changed.is_empty())
    }

    /// Writes the changes. Of separate failures, the saga's `record` gets the most frequent one, for the job counts.
    pub(crate) fn write(&mut self, id: &SagaId, record: &mut SagaRecord, writes: &mut Writes) {
        let Some(table) = self.0.as_deref_mut().filter(|it| !it.changed.is_empty()) else { return };
        let is_separate = table.by_step.len() > INLINE_MAX;
        let was_separate = std::mem::replace(&mut record.has_failure_records, is_separate);
        if is_separate != was_separate {
            table.changed.extend(table.by_step.keys().copied());
        }
        for step in std::mem::take(&mut table.changed) {
            let key = || StreamName::from_stored(format!("{}{step}", prefix(id)));
            match table.by_step.get(&step) {
                Some(failures) if is_separate => writes.put(key(), encode(&**failures)),
                _ if was_separate => writes.delete(key()),
                _ => {}
            }
        }
        let inline = table.by_attempts.iter().rev().take(if is_separate { 1 } else { INLINE_MAX });
        record.failures.clear();
        for &(_, step) in inline {
            record.failures.push(FailingStep { step, failures: *table.by_step[&step].clone() });
        }
        sort_by_key(&mut record.failures, |it| it.step);
    }
}
