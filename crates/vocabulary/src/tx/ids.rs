//! Generates the ids of a transaction. Each attempt at one command or delivery gets the same ids.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use uuid::Uuid;

use super::{Tx, TxState};
use crate::id::uuid_at;
use crate::{HashKey, IdCheck, derive_uuid};

impl Tx {
    /// Makes the ids of this transaction depend on a secret. Each attempt must get the same key.
    #[doc(hidden)]
    #[inline]
    #[must_use]
    pub fn with_id_key(mut self, key: Option<HashKey>) -> Self {
        self.id_key = key;
        self
    }

    /// Makes this transaction draw each id until `check` takes it. Each attempt must get the same check.
    #[doc(hidden)]
    #[inline]
    #[must_use]
    pub fn with_id_check(mut self, check: Option<Arc<IdCheck>>) -> Self {
        self.id_check = check;
        self
    }

    /// Generates an id. The n-th call returns the same id in every attempt.
    ///
    /// It is a UUID of version 7: the time [`now`](Self::now), and 74 bits that no caller can predict. Make tokens in
    /// commands: the ids of a subscriber must survive a restore, so the owner of a backup can compute them.
    ///
    /// On hashed shards, the id is a key of the shard that runs the handler. That leaves fewer unpredictable bits: 72
    /// with four shards, and 64 with 1,024.
    ///
    /// All attempts of one call get the same ids, also at the next leader. In the testkit, the ids follow from the
    /// seed. For sequential numbers, keep a counter in an aggregate.
    pub fn new_id<T: From<Uuid>>(&self) -> T {
        self.accepted_uuid().into()
    }

    fn accepted_uuid(&self) -> Uuid {
        loop {
            let id = self.next_uuid();
            match self.id_check.as_ref().map_or(Ok(true), |check| check(id)) {
                Ok(true) => return id,
                Ok(false) => {}
                Err(fault) => {
                    self.shared.staged().fail(fault);
                    return id;
                }
            }
        }
    }

    fn next_uuid(&self) -> Uuid {
        let TxState { incarnation, message_id, now, .. } = *self.shared;
        let counter = self.ids.fetch_add(1, Ordering::Relaxed);
        let Some(key) = self.id_key else {
            return derive_uuid(incarnation, message_id, counter, now);
        };
        uuid_at(now, key.hash([incarnation, message_id.session.0, message_id.sequence, counter]))
    }
}
