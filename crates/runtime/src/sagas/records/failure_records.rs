//! Keeps track of the failed attempts at a saga's steps, and stores them.
//!
//! The failures of up to [`INLINE_MAX`] steps are stored in the saga's record. If more steps fail, all failing steps
//! get separate records. The reason is that every effect of a saga rewrites the saga's record: with a hundred failing
//! steps in it, one more failed attempt would write a hundred errors again.

use std::collections::{BTreeMap, BTreeSet};

use catga_journal::Journal;
use catga_vocabulary::{Fault, StreamName};

use super::record::FailingStep;
use crate::command::commit::Writes;
use crate::command::stored::{derived_key, encode};
use crate::sagas::{SagaId, SagaRecord};
use crate::scheduler::downtime::Downtimes;
use crate::scheduler::failures::Failures;
use crate::scheduler::listing::{RecordScan, ScannedRecord};
use crate::scheduler::time::{Now, Time};

/// The most steps whose failures are stored in the saga's record.
const INLINE_MAX: usize = 2;

/// The failed attempts at the steps of one saga. Most sagas have none, and allocate nothing.
#[derive(Debug, Default)]
pub(crate) struct StepFailures(Option<Box<FailureIndex>>);

/// The failures of each step, with indexes so that building an effect need not iterate over all of them.
#[derive(Debug, Default)]
struct FailureIndex {
    by_step: BTreeMap<u32, Box<Failures>>,
    /// Pairs of the next attempt's journal time and the step's number.
    by_time: BTreeSet<(u64, u32)>,
    /// Pairs of the count of failed attempts and the step's number.
    by_attempts: BTreeSet<(u64, u32)>,
    /// The steps whose failures the next effect must write or delete.
    changed: BTreeSet<u32>,
}

impl StepFailures {
    /// Reads the failures in the saga's `record`, and the separate records if there are any.
    pub(crate) async fn load(
        journal: &dyn Journal,
        id: &SagaId,
        record: &SagaRecord,
    ) -> Result<Self, Fault> {
        let mut loaded = Self::default();
        for FailingStep { step, failures } in &record.failures {
            loaded.change(*step, |entry| entry.clone_from(failures));
        }

        if record.has_failure_records {
            let prefix = key_prefix(id);
            let mut scan = RecordScan::new(journal, &prefix, "");
            while let Some(ScannedRecord { name, record, .. }) = scan.next::<Failures>().await? {
                if let Ok(step) = name.parse() {
                    loaded.change(step, |entry| *entry = record);
                }
            }
        }

        // `change` has marked each step for writing, but these failures are stored already.
        if let Some(index) = &mut loaded.0 {
            index.changed.clear();
        }
        Ok(loaded)
    }

    pub(crate) fn get(&self, step: u32) -> Option<&Failures> {
        self.0.as_ref()?.by_step.get(&step).map(Box::as_ref)
    }

    /// The number of failed attempts at `step`.
    pub(crate) fn attempts(&self, step: u32) -> u32 {
        self.get(step).map_or(0, |failures| failures.attempts)
    }

    /// True if `step` may be attempted: it has not failed, or the delay after its last failure is over.
    pub(crate) fn is_due(&self, step: u32, now: Now) -> bool {
        self.get(step).is_none_or(|failures| now.has_reached(failures.next_attempt))
    }

    /// The time of the first retry that is not due yet.
    pub(crate) fn next_retry(&self, now: Now) -> Option<Time> {
        let by_time = &self.0.as_ref()?.by_time;
        let (_, step) = by_time.range((now.journal_ms.checked_add(1)?, 0)..).next()?;
        Some(self.get(*step)?.next_attempt)
    }

    /// True if a [downtime](crate::scheduler::downtime), a time in which no node ran, may make a retry due earlier.
    pub(super) fn counts_downtimes(&self) -> bool {
        let Some(index) = &self.0 else { return false };
        index.by_step.values().any(|failures| failures.next_attempt.set_after.is_some())
    }

    /// Makes the retries due earlier by the time in which no node ran. The new times are not marked for writing, since
    /// each load computes them again.
    pub(super) fn apply_downtimes(&mut self, downtimes: &Downtimes) {
        let Some(index) = self.0.as_deref_mut() else { return };
        index.by_time.clear();
        for (step, failures) in index.by_step.iter_mut() {
            failures.next_attempt = downtimes.apply(failures.next_attempt);
            index.by_time.insert((failures.next_attempt.ms, *step));
        }
    }

    /// Calls `change` with the failures of `step`, which are empty if it had none, and marks them for writing.
    pub(crate) fn change<T>(&mut self, step: u32, change: impl FnOnce(&mut Failures) -> T) -> T {
        // The time and the count are keys of the indexes, so the entry is taken out while they may change.
        let mut failures = self.remove(step).unwrap_or_default();
        let result = change(&mut failures);
        self.insert(step, failures);
        result
    }

    fn insert(&mut self, step: u32, failures: Box<Failures>) {
        let index = self.0.get_or_insert_default();
        index.by_time.insert((failures.next_attempt.ms, step));
        index.by_attempts.insert((u64::from(failures.attempts), step));
        index.by_step.insert(step, failures);
        index.changed.insert(step);
    }

    /// Removes the failures of `step`. The next effect removes them from the journal.
    pub(crate) fn remove(&mut self, step: u32) -> Option<Box<Failures>> {
        let index = self.0.as_mut()?;
        let failures = index.by_step.remove(&step)?;
        index.by_time.remove(&(failures.next_attempt.ms, step));
        index.by_attempts.remove(&(u64::from(failures.attempts), step));
        index.changed.insert(step);
        Some(failures)
    }

    /// Removes the failures of all steps. The next effect removes them from the journal.
    pub(crate) fn clear(&mut self) {
        while let Some(&(_, step)) = self.0.as_ref().and_then(|index| index.by_time.last()) {
            self.remove(step);
        }
    }

    /// True if [`write`](Self::write) has something to write.
    pub(crate) fn has_changes(&self) -> bool {
        self.0.as_ref().is_some_and(|index| !index.changed.is_empty())
    }

    /// Puts the changed failures into the saga's `record`, or as separate records into `writes`.
    pub(crate) fn write(&mut self, id: &SagaId, record: &mut SagaRecord, writes: &mut Writes) {
        let Some(index) = self.0.as_deref_mut() else { return };
        if index.changed.is_empty() {
            return;
        }

        let is_separate = index.by_step.len() > INLINE_MAX;
        let was_separate = std::mem::replace(&mut record.has_failure_records, is_separate);
        if is_separate != was_separate {
            // Each failing step gets or loses its separate record, whether its failures have changed or not.
            index.changed.extend(index.by_step.keys().copied());
        }
        for step in std::mem::take(&mut index.changed) {
            let key = || StreamName::from_stored(format!("{}{step}", key_prefix(id)));
            match index.by_step.get(&step) {
                Some(failures) if is_separate => writes.put(key(), encode(&**failures)),
                _ if was_separate => writes.delete(key()),
                _ => {}
            }
        }

        // Even with separate records, keep the step that has failed most often in the saga's record. The scheduler
        // reads only that record when it counts the failing sagas.
        let inline_count = if is_separate { 1 } else { INLINE_MAX };
        record.failures.clear();
        for &(_, step) in index.by_attempts.iter().rev().take(inline_count) {
            record.failures.push(FailingStep { step, failures: *index.by_step[&step].clone() });
        }
        record.failures.sort_by_key(|failing| failing.step);
    }
}

/// The key prefix of a saga's separate failure records. The number of the step follows it.
///
/// It contains a hash of the saga's name rather than the name itself. One name can be a prefix of another, as with
/// `checkout/1001` and `checkout/1001/ann`, and a scan would then find the records of both sagas.
fn key_prefix(id: &SagaId) -> String {
    format!("catga.agenda/step-failures/{}/", derived_key(id.name()))
}
