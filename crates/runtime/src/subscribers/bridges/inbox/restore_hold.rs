//! Holds the inbox of a database that has gone back in time, until an operator runs `resume`.
//!
//! Running nodes write the lost records of the journal back, but the program's own tables stay as they were restored.
//! Its sequences then repeat their numbers, so a new `order-11` would join the ended saga of a lost `order-11`.

use catga_broker::{CommandTable, Consumer, Unavailable};
use catga_core::{Offset, StreamName};
use prost::Message;

use crate::command::Commands;
use crate::command::commit::Writes;
use crate::command::lineage::RESUMED;
use crate::command::stored::{encode, read};

/// The name of the inbox follows.
const PREFIX: &str = "catga.agenda/inbox-hold/";

const HELD: &str = "its database was restored or has lost commits, and the journal still has the sagas of the lost \
                    rows; the rows wait until `resume`. If their keys come from a sequence, first raise it above the \
                    keys of those sagas, and give new keys to the new rows in catga.commands: see \"Restoring the \
                    database\" in docs/reference/own-database-rules.md";

/// Only an inbox whose database has the journal has this record.
#[derive(Clone, PartialEq, Message)]
struct HoldRecord {
    /// The last [write-back](CommandTable::last_write_back) that the inbox has seen.
    #[prost(string, tag = "1")]
    write_back: String,
    /// True if the inbox waits for a `resume` that is later than this record.
    #[prost(bool, tag = "2")]
    is_held: bool,
}

/// The record of an inbox that is not held.
pub(super) struct RestoreHold<'a> {
    commands: &'a Commands,
    key: StreamName,
    /// Both are none until the inbox has first connected.
    offset: Option<Offset>,
    seen: Option<String>,
}

impl<'a> RestoreHold<'a> {
    /// Fails while `inbox` is held.
    pub(crate) async fn read(commands: &'a Commands, inbox: &str) -> Result<Self, Unavailable> {
        let journal = &*commands.node.journal;
        let key = StreamName::from_stored([PREFIX, inbox].concat());
        let stored = read::<HoldRecord>(journal, &key).await.map_err(Unavailable::new)?;
        let Some((offset, record)) = stored else {
            return Ok(Self { commands, key, offset: None, seen: None });
        };
        if record.is_held {
            let resumed = read::<u64>(journal, &StreamName::from_stored(RESUMED)).await;
            let resumed_at = resumed.map_err(Unavailable::new)?.map(|(at, _)| at);
            if resumed_at < Some(offset) {
                return Err(Unavailable::new(HELD));
            }
        }
        Ok(Self { commands, key, offset: Some(offset), seen: Some(record.write_back) })
    }

    /// Holds the inbox and fails if there was a write-back that it has not seen. The inbox must have connected before,
    /// so that a later restore ends its rows.
    pub(crate) async fn check(
        mut self,
        table: &dyn CommandTable,
        consumer: &Consumer,
    ) -> Result<(), Unavailable> {
        let Some(before) = table.last_write_back(consumer).await? else { return Ok(()) };
        // A new inbox has lost no rows in an earlier restore.
        let seen = self.seen.take().unwrap_or(before);
        // Just after a restore, no node may have found the loss yet. This write counts only after the write-back.
        self.write(HoldRecord { write_back: seen.clone(), is_held: false }).await?;
        let last = table.last_write_back(consumer).await?.unwrap_or_default();
        // A journal that was restored from a backup has a new table, without the note of the former one.
        if last.is_empty() || last == seen {
            return Ok(());
        }
        self.write(HoldRecord { write_back: last, is_held: true }).await?;
        Err(Unavailable::new(HELD))
    }

    /// Fails if another owner of the inbox has changed the record.
    async fn write(&mut self, record: HoldRecord) -> Result<(), Unavailable> {
        let mut writes = Writes::default();
        writes.require(self.key.clone(), self.offset);
        writes.put(self.key.clone(), encode(&record));
        let written = Box::pin(self.commands.request_effect(writes)).await;
        self.offset = Some(written.map_err(Unavailable::new)?);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stored_record_keeps_its_bytes() {
        let record = HoldRecord { write_back: "at".to_owned(), is_held: true };
        assert_eq!(&encode(&record)[..], b"\x01\x0a\x02at\x10\x01");
    }
}
