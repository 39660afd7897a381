//! The salt: a number, normally random, that is mixed into the ids that `saga.id(…)` returns.
//!
//! Suppose that two installations each run a saga with the key `order-17`, and both call one bank. Without a salt they
//! would send the same id, and the bank would take the second payment for a retry of the first.
//!
//! A new journal records its salt once. Each saga copies the salt into its first event, so the ids of an open saga
//! never change.

use std::sync::OnceLock;

use catga_core::{Fault, StreamName};

use super::commit::Writes;
use super::stored::{encode, read};
use crate::base::context::NodeContext;

/// The key of the record with the salt. A journal that was founded without this record has no salt.
const KEY: &str = "catga.journal/saga-id-salt";

/// The salt for the sagas that this node begins, once it is known. Zero means that there is no salt.
#[derive(Debug, Default)]
pub(crate) struct SagaSalt(OnceLock<u64>);

impl SagaSalt {
    /// The salt for a new saga. The record is read only once: by the time a saga can begin, the journal either has the
    /// record or will never get it.
    pub(crate) async fn get(&self, node: &NodeContext) -> Result<u64, Fault> {
        if let Some(salt) = node.saga_id_salt.or(self.0.get().copied()) {
            return Ok(salt);
        }
        let recorded = read(&*node.journal, &StreamName::from_stored(KEY)).await?;
        let salt = recorded.map_or(0, |(_offset, salt)| salt);
        Ok(*self.0.get_or_init(|| salt))
    }

    /// The writes that record the chosen salt, or else a random one. They do not commit if another leader has already
    /// recorded a salt.
    pub(crate) fn writes(node: &NodeContext) -> Writes {
        let mut writes = Writes::default();
        let key = StreamName::from_stored(KEY);
        writes.require(key.clone(), None);
        let salt = node.saga_id_salt.unwrap_or_else(|| node.host.random());
        writes.put(key, encode(&salt));
        writes
    }
}
