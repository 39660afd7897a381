//! Stores the passes with which operators log in to the dashboard. Each pass is a record of the journal,
//! `catga.agenda/pass/ID`, so that it works at every node.
//!
//! A record has only the hash of the pass's secret. A revoked or expired pass is kept, so that its holder can be told
//! why it no longer works. It is deleted only to make room for a new pass.

use std::time::Duration;

use bytes::Bytes;
use catga_host::timeout;
use catga_journal::Journal;
use catga_journal::failpoints::Failpoint;
use catga_vocabulary::{Fault, FaultCode, Offset, StreamName};
use prost::Message;

use crate::Node;
use crate::base::context::not_reached;
use crate::command::commit::Writes;
use crate::command::stored::{encode, read};
use crate::scheduler::listing::{RecordScan, ScannedRecord};

const PREFIX: &str = "catga.agenda/pass/";

/// The key of an empty record that serializes the additions of passes. Each addition rewrites this record, on condition
/// that it has not changed since the addition read it. So concurrent additions conflict, and cannot together exceed
/// [`PassRecord::COUNT_MAX`].
const GUARD: &str = "catga.agenda/passes";

/// How long an addition may take. That is long enough for an election.
const ADD_WAIT: Duration = Duration::from_secs(3);

/// How long a lookup waits for this node to catch up with the leader, in case another node has just added a pass.
const CATCH_UP_WAIT: Duration = Duration::from_secs(1);

/// For `catga-http`: the stored form of one pass.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct PassRecord {
    /// The SHA-256 of its secret.
    #[prost(bytes = "vec", tag = "1")]
    pub hash: Vec<u8>,
    /// The name of its role.
    #[prost(string, tag = "2")]
    pub role: String,
    /// The name of its holder.
    #[prost(string, tag = "3")]
    pub name: String,
    /// The journal's incarnation when the pass was created. The pass is valid only in that incarnation. A restore gives
    /// the journal a new one, and so invalidates all passes.
    #[prost(fixed64, tag = "4")]
    pub incarnation: u64,
    /// When it expires, in milliseconds since the Unix epoch.
    #[prost(uint64, tag = "5")]
    pub expires_ms: u64,
    /// True once an operator has revoked it.
    #[prost(bool, tag = "6")]
    pub is_revoked: bool,
}

impl PassRecord {
    /// The maximum number of passes in a journal. The same limit applies to the passes that a node keeps in memory.
    pub const COUNT_MAX: usize = 256;

    /// The id of the pass with `hash`: the first 8 bytes of the hash, in hexadecimal.
    pub fn id_of(hash: &[u8]) -> String {
        let first_bytes = hash.first_chunk().copied();
        format!("{:016x}", first_bytes.map_or(0, u64::from_be_bytes))
    }

    /// A sort key that decides which pass is removed to make room for a new one: the lowest goes first.
    ///
    /// Passes that are revoked or do not belong to `incarnation` rank below all others. Within each of these two
    /// groups, the pass that expires first ranks lowest.
    pub fn rank(&self, incarnation: u64) -> (bool, u64) {
        let is_in_force = self.incarnation == incarnation && !self.is_revoked;
        (is_in_force, self.expires_ms)
    }
}

/// For `catga-http`: the passes in the journal of a node.
#[derive(Debug)]
pub struct PassRecords(pub Node);

impl PassRecords {
    /// Records `pass`. If the journal would then have more than [`PassRecord::COUNT_MAX`] passes, those with the lowest
    /// [rank](PassRecord::rank) are removed.
    ///
    /// # Errors
    /// When it was not recorded within three seconds.
    pub async fn add(&self, pass: &PassRecord) -> Result<(), Fault> {
        let adding = async {
            loop {
                match self.try_add(pass).await {
                    // Another addition has come first, so the passes must be counted again.
                    Err(fault) if fault.code() == FaultCode::Contention => {}
                    added => return added,
                }
            }
        };
        let added = timeout(&**self.0.host(), ADD_WAIT, Box::pin(adding)).await;
        added.map_err(|_elapsed| not_reached("a quorum"))?
    }

    /// One attempt of [`add`](Self::add). Fails with `Contention` if another pass is added meanwhile.
    async fn try_add(&self, pass: &PassRecord) -> Result<(), Fault> {
        let node = &*self.0.0;
        let journal = node.context.current_journal().await?;
        let mut writes = Writes::default();

        // The guard is read before the passes, so that any addition that the list below misses causes a conflict.
        let guard = StreamName::from_stored(GUARD);
        let guard_offset = journal.record(&guard).await?.map(|record| record.offset);
        writes.require(guard.clone(), guard_offset);
        writes.put(guard, Bytes::new());

        // Keep the passes with the highest ranks, and leave one place for the new pass.
        let mut others = read_all(journal).await?;
        others.sort_by_key(|other| other.record.rank(pass.incarnation));
        for surplus in others.iter().rev().skip(PassRecord::COUNT_MAX - 1) {
            writes.delete(key(&surplus.name));
        }

        writes.put(key(&PassRecord::id_of(&pass.hash)), encode(pass));
        node.commands.request_writes(writes).await
    }

    /// Finds the pass whose secret has `hash`. This needs no quorum.
    ///
    /// # Errors
    /// When the record cannot be read.
    pub async fn find(&self, hash: &[u8]) -> Result<Option<PassRecord>, Fault> {
        let context = &self.0.0.context;
        let id = PassRecord::id_of(hash);
        let mut found = read_pass(&*context.journal, &id).await?;
        // Another node may just have added the pass, so catch up and look again.
        if found.is_none() && Box::pin(context.confirmed_head(CATCH_UP_WAIT)).await.is_ok() {
            found = read_pass(&*context.journal, &id).await?;
        }
        // The id is only the beginning of the hash, so the whole hash must be compared.
        Ok(found.map(|(_, pass)| pass).filter(|pass| pass.hash == hash))
    }

    /// Lists the passes, except those from before a restore. Without a quorum, it lists those that this node knows.
    ///
    /// # Errors
    /// When a record cannot be read.
    pub async fn list(&self) -> Result<Vec<PassRecord>, Fault> {
        let context = &self.0.0.context;
        let _ = Box::pin(context.confirmed_head(CATCH_UP_WAIT)).await;
        let stored = read_all(&*context.journal).await?;
        let passes = stored.into_iter().map(|scanned| scanned.record);
        Ok(passes.filter(|pass| pass.incarnation == context.journal.incarnation()).collect())
    }

    /// Revokes the pass `id`.
    ///
    /// # Errors
    /// `not-found`, or when the change was not recorded.
    pub async fn revoke(&self, id: &str) -> Result<(), Fault> {
        let node = &*self.0.0;
        loop {
            let journal = node.context.current_journal().await?;
            let Some((offset, pass)) = read_pass(journal, id).await? else {
                let message = format!("there is no pass with the id `{id}`; `passes` lists them");
                return Err(Fault::new(FaultCode::NotFound, message));
            };
            // A repeated request succeeds, and writes nothing.
            if pass.is_revoked {
                return Ok(());
            }

            let mut writes = Writes::default();
            writes.require(key(id), Some(offset));
            writes.put(key(id), encode(&PassRecord { is_revoked: true, ..pass }));
            match Box::pin(node.commands.request_writes(writes)).await {
                // The record has changed or was removed meanwhile, so it must be read again.
                Err(fault) if fault.code() == FaultCode::Contention => {}
                revoked => return revoked,
            }
        }
    }
}

fn key(id: &str) -> StreamName {
    StreamName::from_stored([PREFIX, id].concat())
}

/// Reads the pass `id` and the offset of its record. A pass from before a restore counts as missing.
async fn read_pass(journal: &dyn Journal, id: &str) -> Result<Option<(Offset, PassRecord)>, Fault> {
    let found = read::<PassRecord>(journal, &key(id)).await?;
    let outlives_restore = Failpoint::PassOutlivesRestore.is_active();
    Ok(found.filter(|(_, pass)| pass.incarnation == journal.incarnation() || outlives_restore))
}

/// Reads all passes, including those from before a restore.
async fn read_all(journal: &dyn Journal) -> Result<Vec<ScannedRecord<PassRecord>>, Fault> {
    let mut scan = RecordScan::new(journal, PREFIX, "");
    let mut all = Vec::new();
    // Skip the scan if the journal has no clock (`time_ms` is `None`). Such a journal cannot read ranges of records
    // either, and stores no passes.
    while journal.time_ms().is_some()
        && let Some(scanned) = scan.next().await?
    {
        all.push(scanned);
    }
    Ok(all)
}
