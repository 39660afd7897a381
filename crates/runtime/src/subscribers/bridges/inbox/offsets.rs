//! Compares the offsets of two inboxes of one topic, so that a renamed inbox runs no message again.

use catga_broker::Source;
use catga_core::sorted::VecMap;
use catga_core::{Fault, Offset, StreamName};
use catga_journal::Journal;

use super::partition_record::{PartitionRecord, record_writes};
use crate::command::commit::Writes;
use crate::command::stored::decode;
use crate::subscribers::bridges::Inbox;
use crate::subscribers::is_settled;

/// The maximum number of records in one read.
const PAGE: usize = 128;

/// What an inbox takes from a topic. Earlier builds have not stored it.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct TakenTopic {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(string, repeated, tag = "2")]
    commands: Vec<String>,
}

/// The partitions in which another inbox has read further.
#[derive(Default)]
pub(crate) struct OffsetsAhead {
    /// They move this inbox there.
    pub(crate) writes: Writes,
    /// True if this inbox has no offsets yet.
    pub(crate) is_new: bool,
}

impl TakenTopic {
    pub(crate) fn shares_command(&self, inbox: &Inbox) -> bool {
        inbox.commands().any(|command| self.commands.iter().any(|it| it == command))
    }
}

impl Inbox {
    /// None for a queue.
    pub(crate) fn topic(&self) -> Option<TakenTopic> {
        let Source::Topic(topic) = &self.source else { return None };
        let mut name = topic.to_string();
        // Without the addresses of the brokers, which a release may change.
        name.truncate(name.find(" at ").unwrap_or(name.len()));
        Some(TakenTopic { name, commands: self.commands().map(str::to_owned).collect() })
    }

    /// Empty if the inbox `other` is known to have another `topic`.
    pub(crate) async fn offsets_ahead(
        &self,
        journal: &dyn Journal,
        other: &str,
        topic: Option<&TakenTopic>,
    ) -> Result<OffsetsAhead, Fault> {
        if self.topic().is_none_or(|own| topic.is_some_and(|it| it.name != own.name)) {
            return Ok(OffsetsAhead::default());
        }
        let all_own = partitions(journal, self.name).await?;
        let mut writes = Writes::default();
        for (partition, (written, mut record)) in partitions(journal, other).await? {
            let own = all_own.get(&partition);
            // Offsets from before and after a halt cannot be compared.
            let is_ahead = own.is_none_or(|(at, own)| match own.halts == record.halts {
                true => record.offset > own.offset,
                false => written > *at,
            });
            if is_ahead {
                let notice = record.notice_at(written);
                record.is_halted = record.is_halted && !is_settled(journal, other, notice).await?;
                record.notice = record.is_halted.then_some(notice.0);
                let key = StreamName::from_stored(prefix(self.name) + partition.as_str());
                writes.append(record_writes(key, own.map(|(at, _)| *at), &record));
            }
        }
        Ok(OffsetsAhead { writes, is_new: all_own.is_empty() })
    }
}

fn prefix(inbox: &str) -> String {
    format!("{}/", Inbox::stream_of(inbox).as_str())
}

/// The records of `inbox` by the ends of their keys, each with the offset of its last write.
async fn partitions(
    journal: &dyn Journal,
    inbox: &str,
) -> Result<VecMap<String, (Offset, PartitionRecord)>, Fault> {
    let prefix = prefix(inbox);
    let mut all = VecMap::new();
    let mut next = Some(prefix.clone());
    while let Some(from) = next {
        let page = journal.records(&prefix, &from, PAGE).await?;
        for (key, record) in page.records {
            let partition = key.as_str()[prefix.len()..].to_owned();
            all.insert(partition, (record.offset, decode(&key, &record.value)?));
        }
        next = page.next;
    }
    Ok(all)
}
