//! The salt of `saga.id`, which keeps two installations from giving a bank the same id for the same key.
//!
//! A new journal records it once. Each saga copies it into its first event, so nothing changes the ids of an open saga.

use std::sync::OnceLock;

use catga_core::{Fault, StreamName};
use catga_host::Host;
use catga_journal::Journal;

use super::commit::Writes;
use super::stored::{encode, read};

/// A journal that an earlier build has created lacks this record, and has no salt.
const KEY: &str = "catga.journal/saga-id-salt";

/// The salt for the sagas that this node begins, once it is known. Zero is no salt.
#[derive(Debug, Default)]
pub(crate) struct SagaSalt(OnceLock<u64>);

impl SagaSalt {
    /// Uses the salt of a setting in place of the journal's.
    pub(crate) fn choose(&self, salt: u64) {
        let _ = self.0.set(salt);
    }

    /// The record is read once, since it is final by the time that a saga can begin.
    pub(crate) async fn get(&self, journal: &dyn Journal) -> Result<u64, Fault> {
        if let Some(salt) = self.0.get() {
            return Ok(*salt);
        }
        let recorded = read(journal, &StreamName::from_stored(KEY)).await?;
        Ok(*self.0.get_or_init(|| recorded.map_or(0, |(_, salt)| salt)))
    }

    /// Records the chosen salt or a random one, unless another leader has been first.
    pub(crate) fn writes(&self, host: &dyn Host) -> Writes {
        let mut writes = Writes::default();
        let key = StreamName::from_stored(KEY);
        writes.require(key.clone(), None);
        writes.put(key, encode(&self.0.get().copied().unwrap_or_else(|| host.random())));
        writes
    }
}
