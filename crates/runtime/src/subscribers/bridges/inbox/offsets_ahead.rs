//! Finds the partitions of a topic in which another inbox has read further, so that a renamed inbox does not run the
//! same messages again.
//!
//! Offsets are stored under the name of the inbox. If `orders` is renamed to `orders-in`, the new name has no offsets,
//! and would read the topic again. So the handover to the new name copies the offsets.

use std::collections::BTreeMap;

use catga_broker::Source;
use catga_journal::Journal;
use catga_vocabulary::{Fault, Offset, StreamName};

use super::Inbox;
use super::partition_record::PartitionRecord;
use crate::command::commit::Writes;
use crate::command::stored::decode;
use crate::subscribers::is_settled;

/// The maximum number of records in one read.
const PAGE: usize = 128;

/// The topic that an inbox reads. The journal stores this for each inbox, since an inbox of another topic cannot be a
/// renamed one. Older records of inboxes lack it, and some have a field with the tag 2.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct TakenTopic {
    /// The name of the topic, without the addresses of its brokers.
    #[prost(string, tag = "1")]
    name: String,
}

/// The record of a partition, as read from the journal.
struct StoredPartition {
    /// The offset in the journal of the record's last write.
    written_at: Offset,
    record: PartitionRecord,
}

impl TakenTopic {
    /// Describes what `inbox` takes from its topic; `None` if its source is a queue.
    pub(crate) fn of(inbox: &Inbox) -> Option<Self> {
        let Source::Topic(topic) = &inbox.source else { return None };
        let mut name = topic.to_string();
        // The addresses of the brokers are cut off, since the next release may have other ones.
        if let Some(addresses_begin) = name.find(" at ") {
            name.truncate(addresses_begin);
        }
        Some(Self { name })
    }
}

/// The writes that copy the offsets of the inbox `other` in each partition in which it has read further than
/// `inbox`. `other_topic` is what the journal has stored about `other`, if anything.
///
/// The result is empty if `inbox` reads a queue, or if `other` is known to read another topic.
pub(crate) async fn offsets_ahead(
    inbox: &Inbox,
    journal: &dyn Journal,
    other: &str,
    other_topic: Option<&TakenTopic>,
) -> Result<Writes, Fault> {
    let may_share_topic = TakenTopic::of(inbox).is_some_and(|own_topic| {
        other_topic.is_none_or(|other_topic| other_topic.name == own_topic.name)
    });
    if !may_share_topic {
        return Ok(Writes::default());
    }

    let own_partitions = read_partitions(journal, inbox.name).await?;
    let mut writes = Writes::default();
    for (partition, of_other) in read_partitions(journal, other).await? {
        let own = own_partitions.get(&partition);
        if own.is_some_and(|own| !of_other.is_ahead_of(own)) {
            continue;
        }

        // A halted partition waits until an operator retries or discards its *notice*, a dead letter. Copy the halt
        // only if that has not happened yet. Store the notice's offset too: by default the notice is looked for in
        // the effect that wrote the record, and the copy is written by a later effect.
        let StoredPartition { written_at, mut record } = of_other;
        let notice_at = record.notice_at(written_at);
        record.is_halted = record.is_halted && !is_settled(journal, other, notice_at).await?;
        record.notice = record.is_halted.then_some(notice_at.0);

        let key = StreamName::from_stored(key_prefix(inbox.name) + partition.as_str());
        writes.append(record.writes(key, own.map(|own| own.written_at)));
    }
    Ok(writes)
}

impl StoredPartition {
    /// True if this record is further in its partition than `other`.
    fn is_ahead_of(&self, other: &Self) -> bool {
        if self.record.halts == other.record.halts {
            self.record.offset > other.record.offset
        } else {
            // A halt means that the partition's messages have changed, so offsets from before and after it cannot be
            // compared. The record that was written later counts as ahead.
            self.written_at > other.written_at
        }
    }
}

/// The beginning of the keys of all partition records of `inbox`.
fn key_prefix(inbox: &str) -> String {
    format!("{}/", Inbox::stream_of(inbox).as_str())
}

/// Reads all partition records of `inbox`. The map's keys are the records' keys without the [`key_prefix`].
async fn read_partitions(
    journal: &dyn Journal,
    inbox: &str,
) -> Result<BTreeMap<String, StoredPartition>, Fault> {
    let prefix = key_prefix(inbox);
    let mut partitions = BTreeMap::new();
    let mut next_page = Some(prefix.clone());
    while let Some(from) = next_page {
        let page = journal.records(&prefix, &from, PAGE).await?;
        for (key, stored) in page.records {
            let partition = key.as_str()[prefix.len()..].to_owned();
            let record = decode(&key, &stored.value)?;
            partitions.insert(partition, StoredPartition { written_at: stored.offset, record });
        }
        next_page = page.next;
    }
    Ok(partitions)
}
