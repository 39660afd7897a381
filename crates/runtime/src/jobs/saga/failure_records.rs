//! Stores the failures of a saga's steps in records of their own, once several steps fail.
//!
//! Each effect of a saga rewrites its record. With all failures in it, one failed attempt would record the errors of
//! all steps again.

use std::collections::BTreeMap;

use bytes::Bytes;
use catga_core::{Fault, StreamName};
use catga_journal::Journal;

use super::{SagaId, SagaRecord};
use crate::command::commit::Writes;
use crate::command::stored::{derived_key, encode};
use crate::jobs::agenda::failures::Failures;
use crate::jobs::agenda::listing::{RecordScan, ScannedRecord};

/// The most failures that stay in the saga's record.
const INLINE_MAX: usize = 2;

/// The name of one saga can be the beginning of another's, so the prefix has its hash.
fn prefix(id: &SagaId) -> String {
    format!("catga.agenda/step-failures/{}/", derived_key(id.job()))
}

impl SagaRecord {
    /// Adds the failures that have records of their own.
    pub(super) async fn load_failures(
        &mut self,
        journal: &dyn Journal,
        id: &SagaId,
    ) -> Result<(), Fault> {
        if self.has_failure_records {
            let prefix = prefix(id);
            let mut scan = RecordScan::new(journal, &prefix, "");
            while let Some(ScannedRecord { name, record, .. }) = scan.next::<Failures>().await? {
                self.failures.extend(name.parse().ok().map(|step: u32| (step, record)));
            }
        }
        Ok(())
    }

    /// Decides where the failures are stored when this record is written.
    pub(super) fn place_failures(&mut self) {
        self.has_failure_records = self.failures.len() > INLINE_MAX;
    }

    /// Writes the records of the failures that have changed since the `stored` record.
    pub(super) fn write_failures(
        &mut self,
        stored: Option<&Self>,
        id: &SagaId,
        writes: &mut Writes,
    ) {
        self.place_failures();
        let (former, current) =
            (stored.and_then(Self::separate_failures), self.separate_failures());
        let key = |step: &u32| StreamName::from_stored(format!("{}{step}", prefix(id)));
        for step in former.into_iter().flat_map(BTreeMap::keys) {
            if !current.is_some_and(|current| current.contains_key(step)) {
                writes.delete(key(step));
            }
        }
        for (step, failures) in current.into_iter().flatten() {
            if former.and_then(|former| former.get(step)) != Some(failures) {
                writes.put(key(step), encode(failures));
            }
        }
    }

    /// The stored value. Of separate failures it has the most frequent one, for the census.
    pub(super) fn encoded(&mut self) -> Bytes {
        if !self.has_failure_records {
            return encode(self);
        }
        let all = std::mem::take(&mut self.failures);
        let worst = all.iter().max_by_key(|(_, failures)| failures.attempts);
        self.failures.extend(worst.map(|(step, failures)| (*step, failures.clone())));
        let encoded = encode(self);
        self.failures = all;
        encoded
    }

    fn separate_failures(&self) -> Option<&BTreeMap<u32, Failures>> {
        self.has_failure_records.then_some(&self.failures)
    }
}
