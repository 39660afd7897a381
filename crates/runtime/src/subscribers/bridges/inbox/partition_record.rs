//! The record in which the journal stores how far an inbox has read in one partition of a topic.
//!
//! The record is always written on condition that it is unchanged. So if two nodes run the inbox at once, only one can
//! move the offset.
//!
//! A *notice* is a dead letter about a whole partition. It says that the broker has removed unread messages, or that
//! the partition no longer has the messages that the inbox has read. The second kind *halts* the partition. This file
//! also builds the writes for an operator's retry of a notice.

use catga_broker::Unavailable;
use catga_journal::Journal;
use catga_vocabulary::{Fault, Offset, StreamName};

use super::Inbox;
use super::failed_message::PartitionNotice;
use crate::command::commit::Writes;
use crate::command::stored::{encode, read};

/// The position of an inbox in a partition. A stored record may have only `offset`.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct PartitionRecord {
    /// The offset in the partition at which reading goes on.
    #[prost(uint64, tag = "1")]
    pub(super) offset: u64,
    /// The [number](catga_broker::Bookmark::proof) by which the adapter recognizes the message before `offset`.
    #[prost(fixed64, tag = "2")]
    pub(super) proof: u64,
    /// True if the inbox may read on only after an operator has retried or discarded a [`PartitionNotice`].
    #[prost(bool, tag = "3")]
    pub(super) is_halted: bool,
    /// How often the partition was halted.
    #[prost(uint32, tag = "4")]
    pub(super) halts: u32,
    /// The offset in the journal of the notice that halts the partition. Normally `None`, which means that the notice
    /// is in the effect that wrote this record. It is set if `subscribers hand-over` has copied the record from another
    /// inbox.
    #[prost(uint64, optional, tag = "5")]
    pub(super) notice: Option<u64>,
    /// The offsets of the [former bookmarks](super::former_bookmarks): positions that the inbox gave up when it found
    /// other messages in the partition. It may have to return to one, as after a wrong broker address is corrected.
    #[prost(uint64, repeated, packed = "false", tag = "6")]
    pub(super) former_offsets: Vec<u64>,
    /// The `proof` of each former bookmark, in the same order.
    #[prost(fixed64, repeated, packed = "false", tag = "7")]
    pub(super) former_proofs: Vec<u64>,
}

impl PartitionRecord {
    /// The offset in the journal of the notice that halts the partition. `written_at` is the offset of this record's
    /// last write.
    pub(super) fn notice_at(&self, written_at: Offset) -> Offset {
        self.notice.map_or(written_at, Offset)
    }

    /// The writes that store this record under `key`, on condition that the key was last written at `written_at`. With
    /// `None`, the condition is that the key has no record.
    pub(super) fn writes(&self, key: StreamName, written_at: Option<Offset>) -> Writes {
        let mut writes = Writes::default();
        writes.require(key.clone(), written_at);
        writes.put(key, encode(self));
        writes
    }
}

impl PartitionNotice {
    /// The writes for an operator's retry of this notice, which the journal has at the offset `notice_at`. They end the
    /// halt of the partition, and move the inbox to [`retry_from`](Self::retry_from).
    pub(super) async fn retry_writes(
        &self,
        journal: &dyn Journal,
        inbox: &Inbox,
        notice_at: Offset,
    ) -> Result<Writes, Fault> {
        // A notice about removed messages has halted nothing, so its retry changes nothing.
        let Some(retry_from) = self.retry_from else { return Ok(Writes::default()) };

        let key = inbox.partition_key(&self.name);
        let stored = read::<PartitionRecord>(journal, &key).await?;
        let halted_by_this_notice =
            stored.filter(|(written_at, record)| record.notice_at(*written_at) == notice_at);
        // If the inbox has read on since the notice, the retry must fail. To that end, require that the record was last
        // written at `notice_at`, which is no longer true.
        let (written_at, mut record) =
            halted_by_this_notice.unwrap_or((notice_at, PartitionRecord::default()));

        record.offset = retry_from;
        record.proof = 0;
        record.is_halted = false;
        record.halts = self.halts;
        record.notice = None;
        Ok(record.writes(key, Some(written_at)))
    }
}

/// The error of a reader whose partition record has changed since the reader loaded it.
pub(super) fn offset_moved() -> Unavailable {
    Unavailable::new("another effect has moved the offset; reading from there")
}
