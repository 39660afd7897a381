//! The two secret keys behind the ids and hashes that a caller must not be able to compute.
//!
//! - The key **of the process** is random at each start, and is kept only in memory. `tx.new_id()` uses it in the
//!   commands that are called on this node.
//! - The key **of the journal** is stored in a record, so backups have it too. `saga.id` uses it, and `tx.new_id()` in
//!   subscribers. It is also the key with which commands that have `Private` fields are hashed, and that of the
//!   cursors of pages.
//!
//! A forwarded command carries the key from which its ids derive, so nodes on NATS need TLS to their server.
//!
//! A journal records its secret at its first start with engine version 7, and a restore keeps it. A caller can compute
//! the ids that a subscriber gets for an earlier event, and those of a saga that has begun without the secret.

use std::sync::{Arc, OnceLock};

use catga_host::Host;
use catga_journal::Survives;
use catga_vocabulary::{CursorCipher, Fault, HashKey, Offset, StreamName};
use prost::Message;

use super::commit::Writes;
use super::stored::{encode, read};
use crate::base::context::NodeContext;

/// The record with the secret of the journal. The secret never changes, so a node reads it once.
const RECORD: &str = "catga.journal/secret";

/// The secret keys, as one node knows them.
#[derive(Debug)]
pub(crate) struct Secrets {
    node: Arc<NodeContext>,
    /// A forwarded command carries this key, so that its handler gets the same ids on whichever node it runs.
    pub(crate) of_process: HashKey,
    /// Cached once its record has been found.
    of_journal: OnceLock<JournalSecret>,
}

/// The key of the journal, and the offset of the effect that has recorded it.
#[derive(Clone, Copy, Debug)]
struct JournalSecret {
    key: HashKey,
    recorded_at: Offset,
}

/// A [`HashKey`] in a record, in the first event of a saga, or in a request to a peer.
#[derive(Clone, Copy, PartialEq, Message)]
#[prost(skip_debug)]
pub(crate) struct EncodedKey {
    #[prost(fixed64, tag = "1")]
    low: u64,
    #[prost(fixed64, tag = "2")]
    high: u64,
}

impl Secrets {
    pub(super) fn new(node: Arc<NodeContext>) -> Self {
        Self { of_process: random_key(&*node.host), of_journal: OnceLock::new(), node }
    }

    /// The key that `tx.new_id()` uses while a subscriber handles the event at `offset`.
    ///
    /// `None` if the event is older than the secret, or if there is no secret. Such an event may have been delivered
    /// with ids that use no key. A second delivery, such as after a restore, must get the same ids.
    pub(crate) async fn for_delivery(&self, offset: Offset) -> Result<Option<HashKey>, Fault> {
        let secret = self.of_journal().await?;
        Ok(secret.filter(|secret| secret.recorded_at < offset).map(|secret| secret.key))
    }

    /// The key of `saga.id` for a new saga with this `stream`. `None` if its ids must not depend on the secret.
    ///
    /// It is derived, not drawn: a saga that begins again after a restore must get the same ids. It is not the secret
    /// itself, since an exported saga has its key.
    pub(crate) async fn for_saga(&self, stream: &StreamName) -> Result<Option<EncodedKey>, Fault> {
        // A journal in memory has another secret at each start. A client that repeats its order after a restart would
        // be charged again, under a second payment id.
        if self.node.saga_id_salt.is_some() || is_in_memory(&self.node) {
            return Ok(None);
        }
        let Some(secret) = self.of_journal().await? else { return Ok(None) };
        let hash = secret.key.hash_bytes(stream.as_str().as_bytes());
        Ok(Some(EncodedKey { low: hash as u64, high: (hash >> 64) as u64 }))
    }

    /// The secret key for hashing a command's payload. That hash tells a retry from a different command that reuses the
    /// idempotency key.
    ///
    /// `None` if the disk was too full to raise a journal from before engine version 7, which has no secret.
    pub(crate) async fn for_hashes(&self) -> Result<Option<HashKey>, Fault> {
        Ok(self.of_journal().await?.map(|secret| secret.key))
    }

    /// The cipher of the cursors of lists and tables. While the journal has no secret, they work only in this process.
    pub(crate) async fn for_cursors(&self) -> Result<CursorCipher, Fault> {
        Ok(CursorCipher::new(self.for_hashes().await?.unwrap_or(self.of_process)))
    }

    /// The writes that record a random secret for the journal. They are empty if the journal already has one.
    pub(crate) async fn writes(&self) -> Result<Writes, Fault> {
        let mut writes = Writes::default();
        if self.of_journal().await?.is_none() {
            let record = StreamName::from_stored(RECORD);
            // If another node has recorded a secret meanwhile, that one must stay.
            writes.require(record.clone(), None);
            writes.put(record, encode(&EncodedKey::from(random_key(&*self.node.host))));
        }
        Ok(writes)
    }

    /// The journal's secret; `None` until this node has applied its record.
    async fn of_journal(&self) -> Result<Option<&JournalSecret>, Fault> {
        if let Some(secret) = self.of_journal.get() {
            return Ok(Some(secret));
        }
        let record = StreamName::from_stored(RECORD);
        let Some((recorded_at, key)) = read::<EncodedKey>(&*self.node.journal, &record).await?
        else {
            return Ok(None);
        };
        Ok(Some(self.of_journal.get_or_init(|| JournalSecret { key: key.into(), recorded_at })))
    }
}

/// True if the journal is new at each start.
fn is_in_memory(node: &NodeContext) -> bool {
    // A Redis server that does not sync also guarantees nothing, but its journal outlasts a restart of the nodes.
    node.journal.guarantees().survives == Survives::Nothing && node.peers.is_none()
}

/// Draws a key. A real host gets the random numbers from the operating system, and a simulated host from its seed.
fn random_key(host: &dyn Host) -> HashKey {
    HashKey([host.random(), host.random()])
}

catga_vocabulary::format_by!(Debug for EncodedKey, |_, f| f.write_str("EncodedKey(•••)"));

impl From<HashKey> for EncodedKey {
    fn from(key: HashKey) -> Self {
        let HashKey([low, high]) = key;
        Self { low, high }
    }
}

impl From<EncodedKey> for HashKey {
    fn from(key: EncodedKey) -> Self {
        Self([key.low, key.high])
    }
}
