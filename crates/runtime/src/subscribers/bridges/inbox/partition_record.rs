//! What the journal stores of a partition that an inbox reads.

use catga_core::{Fault, Offset, StreamName};
use catga_journal::Journal;

use super::failed_message::PartitionNotice;
use crate::command::commit::Writes;
use crate::command::stored::{encode, read};
use crate::subscribers::bridges::Inbox;

/// The record of a partition. Earlier releases know only the offset, and drop the rest when they write it.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct PartitionRecord {
    #[prost(uint64, tag = "1")]
    pub(crate) offset: u64,
    #[prost(fixed64, tag = "2")]
    pub(super) proof: u64,
    /// True if the effect that wrote this has a dead letter, which must be retried or discarded first.
    #[prost(bool, tag = "3")]
    pub(super) is_halted: bool,
    #[prost(uint32, tag = "4")]
    pub(crate) halts: u32,
    /// The effect that has that dead letter, if a handover has copied this record.
    #[prost(uint64, optional, tag = "5")]
    pub(super) notice: Option<u64>,
    /// With the proofs, the [former bookmarks](super::former_bookmarks).
    #[prost(uint64, repeated, packed = "false", tag = "6")]
    pub(super) former_offsets: Vec<u64>,
    #[prost(fixed64, repeated, packed = "false", tag = "7")]
    pub(super) former_proofs: Vec<u64>,
}

impl PartitionRecord {
    /// The effect whose dead letter halts the partition, if this record was `written` at that offset.
    pub(super) fn notice_at(&self, written: Offset) -> Offset {
        self.notice.map_or(written, Offset)
    }
}

impl PartitionNotice {
    /// The writes of a retry of the notice that the effect at `at` has recorded.
    pub(crate) async fn retry_writes(
        &self,
        journal: &dyn Journal,
        inbox: &Inbox,
        at: Offset,
    ) -> Result<Writes, Fault> {
        let Some(offset) = self.retry_from else { return Ok(Writes::default()) };
        let key = inbox.partition_key(&self.name);
        let stored = read::<PartitionRecord>(journal, &key).await?;
        let halted = stored.filter(|(written, it)| it.notice_at(*written) == at);
        let (written, mut record) = halted.unwrap_or((at, PartitionRecord::default()));
        (record.offset, record.proof) = (offset, 0);
        (record.is_halted, record.halts, record.notice) = (false, self.halts, None);
        Ok(record_writes(key, Some(written), &record))
    }
}

pub(super) fn record_writes(
    key: StreamName,
    written: Option<Offset>,
    record: &PartitionRecord,
) -> Writes {
    let mut writes = Writes::default();
    writes.require(key.clone(), written);
    writes.put(key, encode(record));
    writes
}
