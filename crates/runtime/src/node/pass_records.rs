//! Stores the passes of the dashboard, so that each works at every node: `catga.agenda/pass/ID`.
//!
//! A record has only the hash of its secret. A revoked or expired pass stays until its place is needed, so that its
//! holder learns why it has ended.

use std::time::Duration;

use bytes::Bytes;
use catga_core::sorted::sort_by_key;
use catga_core::{Fault, FaultCode, Offset, StreamName};
use catga_host::timeout;
use catga_journal::Journal;
use catga_journal::failpoints::Failpoint;
use prost::Message;

use crate::Node;
use crate::base::context::not_reached;
use crate::command::commit::Writes;
use crate::command::stored::{encode, read};
use crate::scheduler::listing::{RecordScan, ScannedRecord};

const PREFIX: &str = "catga.agenda/pass/";

/// An empty record that each new pass rewrites, so that concurrent additions cannot exceed the limit.
const GUARD: &str = "catga.agenda/passes";

/// How long an addition may take. It covers an election.
const ADD_WAIT: Duration = Duration::from_secs(3);

/// How long a node waits for a pass that another node may just have added.
const CATCH_UP_WAIT: Duration = Duration::from_secs(1);

/// For `catga-http`: one pass.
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
    /// The incarnation of the journal in which it counts.
    #[prost(fixed64, tag = "4")]
    pub incarnation: u64,
    /// Its end, in milliseconds since the Unix epoch.
    #[prost(uint64, tag = "5")]
    pub expires_ms: u64,
    /// True once an operator has revoked it.
    #[prost(bool, tag = "6")]
    pub is_revoked: bool,
}

impl PassRecord {
    /// The most passes of a journal, and of the memory of a node.
    pub const COUNT_MAX: usize = 256;

    /// The beginning of `hash`, in hexadecimal.
    pub fn id_of(hash: &[u8]) -> String {
        format!("{:016x}", hash.first_chunk().copied().map_or(0, u64::from_be_bytes))
    }

    /// Orders passes so that the first one gives way to a new pass: ended ones, and then by their expiry.
    pub fn rank(&self, incarnation: u64) -> (bool, u64) {
        (self.incarnation == incarnation && !self.is_revoked, self.expires_ms)
    }
}

/// For `catga-http`: the passes in the journal of a node.
#[derive(Debug)]
pub struct PassRecords(pub Node);

impl PassRecords {
    /// Records `pass`, and removes others beyond [`PassRecord::COUNT_MAX`].
    ///
    /// # Errors
    /// When it was not recorded within three seconds.
    pub async fn add(&self, pass: &PassRecord) -> Result<(), Fault> {
        let added = async {
            loop {
                match self.try_add(pass).await {
                    Err(fault) if fault.code() == FaultCode::Contention => {}
                    added => return added,
                }
            }
        };
        let added = timeout(&**self.0.host(), ADD_WAIT, Box::pin(added)).await;
        added.map_err(|_| not_reached("a quorum"))?
    }

    async fn try_add(&self, pass: &PassRecord) -> Result<(), Fault> {
        let journal = self.0.0.context.current_journal().await?;
        let mut writes = Writes::default();
        let guard = StreamName::from_stored(GUARD);
        writes.require(guard.clone(), journal.record(&guard).await?.map(|head| head.offset));
        writes.put(guard, Bytes::new());
        let mut others = all(journal).await?;
        sort_by_key(&mut others, |other| other.record.rank(pass.incarnation));
        for ended in others.iter().rev().skip(PassRecord::COUNT_MAX - 1) {
            writes.delete(key(&ended.name));
        }
        writes.put(key(&PassRecord::id_of(&pass.hash)), encode(pass));
        self.0.0.commands.request_writes(writes).await
    }

    /// Finds the pass with `hash`. It needs no quorum.
    ///
    /// # Errors
    /// When the record cannot be read.
    pub async fn find(&self, hash: &[u8]) -> Result<Option<PassRecord>, Fault> {
        let context = &self.0.0.context;
        let id = PassRecord::id_of(hash);
        let mut found = current(&*context.journal, &id).await?;
        if found.is_none() && Box::pin(context.confirmed_head(CATCH_UP_WAIT)).await.is_ok() {
            found = current(&*context.journal, &id).await?;
        }
        Ok(found.map(|(_, pass)| pass).filter(|pass| pass.hash == hash))
    }

    /// Lists the passes of this incarnation. Without a quorum, it lists those that this node knows.
    ///
    /// # Errors
    /// When a record cannot be read.
    pub async fn list(&self) -> Result<Vec<PassRecord>, Fault> {
        let context = &self.0.0.context;
        let _ = Box::pin(context.confirmed_head(CATCH_UP_WAIT)).await;
        let passes = all(&*context.journal).await?.into_iter().map(|it| it.record);
        Ok(passes.filter(|pass| pass.incarnation == context.journal.incarnation()).collect())
    }

    /// Revokes the pass `id`.
    ///
    /// # Errors
    /// `not-found`, or when the change was not recorded.
    pub async fn revoke(&self, id: &str) -> Result<(), Fault> {
        loop {
            let journal = self.0.0.context.current_journal().await?;
            let Some((offset, pass)) = current(journal, id).await? else {
                let message = format!("there is no pass with the id `{id}`; `passes` lists them");
                return Err(Fault::new(FaultCode::NotFound, message));
            };
            if pass.is_revoked {
                return Ok(());
            }
            let mut writes = Writes::default();
            writes.require(key(id), Some(offset));
            writes.put(key(id), encode(&PassRecord { is_revoked: true, ..pass }));
            match Box::pin(self.0.0.commands.request_writes(writes)).await {
                Err(fault) if fault.code() == FaultCode::Contention => {}
                revoked => return revoked,
            }
        }
    }
}

fn key(id: &str) -> StreamName {
    StreamName::from_stored([PREFIX, id].concat())
}

/// Reads the pass `id`, unless it is from before a restore.
async fn current(journal: &dyn Journal, id: &str) -> Result<Option<(Offset, PassRecord)>, Fault> {
    let found = read::<PassRecord>(journal, &key(id)).await?;
    let outlives = Failpoint::PassOutlivesRestore.is_active();
    Ok(found.filter(|(_, pass)| pass.incarnation == journal.incarnation() || outlives))
}

async fn all(journal: &dyn Journal) -> Result<Vec<ScannedRecord<PassRecord>>, Fault> {
    let mut scan = RecordScan::new(journal, PREFIX, "");
    let mut all = Vec::new();
    // A journal without journal time reads no ranges of records, and stores no passes.
    while journal.time_ms().is_some()
        && let Some(scanned) = scan.next().await?
    {
        all.push(scanned);
    }
    Ok(all)
}
