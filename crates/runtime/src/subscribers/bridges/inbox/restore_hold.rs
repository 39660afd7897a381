//! *Holds* (stops) an inbox after the program's own database has gone back in time, until an operator runs `resume`.
//!
//! This concerns a database that also stores the journal. If it is restored or loses commits, the running nodes write
//! the lost records of the journal back. That is a *write-back*, and the database keeps a note of the last one. The
//! program's own tables stay as they were restored, so their sequences repeat numbers. A new row could then get the key
//! `order-11` of a lost row. It would be taken for a retry of that row's ended saga, and begin no saga of its own.
//!
//! | from      | when                                                      | to       |
//! |-----------|-----------------------------------------------------------|----------|
//! | no record | the inbox connects for the first time                     | not held |
//! | not held  | the inbox connects, and finds a note that it has not seen | held     |
//! | held      | the inbox connects after an operator has run `resume`     | not held |

use catga_broker::{CommandTable, Consumer, Unavailable};
use catga_core::{Offset, StreamName};
use prost::Message;

use crate::command::Commands;
use crate::command::commit::Writes;
use crate::command::lineage::RESUMED;
use crate::command::stored::{encode, read};

/// The key of a [`HoldRecord`] is this prefix, followed by the name of the inbox.
const PREFIX: &str = "catga.agenda/inbox-hold/";

/// The outage that an inbox reports while it is held.
const HELD: &str = "its database was restored or has lost commits, and the journal still has the sagas of the lost \
                    rows; the rows wait until `resume`. If their keys come from a sequence, first raise it above the \
                    keys of those sagas, and give new keys to the new rows in catga.commands: see \"Restoring the \
                    database\" in docs/reference/own-database-rules.md";

/// The stored state of the hold. An inbox has this record only if its database also stores the journal.
#[derive(Clone, PartialEq, Message)]
struct HoldRecord {
    /// The note of the last [write-back](CommandTable::last_write_back) that the inbox has seen.
    #[prost(string, tag = "1")]
    write_back: String,
    /// True if this record has stopped the inbox. The hold ends with the first `resume` after the record was written.
    #[prost(bool, tag = "2")]
    is_held: bool,
}

/// The state of an inbox that was not held when its record was read. It must still be [checked](Self::check) for a new
/// write-back.
pub(super) struct RestoreHold<'a> {
    commands: &'a Commands,
    key: StreamName,
    /// The offset in the journal of the record's last write; `None` until the inbox has first connected.
    written_at: Option<Offset>,
    /// The `write_back` of the stored record; `None` until the inbox has first connected.
    seen_write_back: Option<String>,
}

impl<'a> RestoreHold<'a> {
    /// Reads the record of `inbox`. Fails while the inbox is held.
    pub(super) async fn read(commands: &'a Commands, inbox: &str) -> Result<Self, Unavailable> {
        let journal = &*commands.node.journal;
        let key = StreamName::from_stored([PREFIX, inbox].concat());
        let stored = read::<HoldRecord>(journal, &key).await.map_err(Unavailable::new)?;
        let Some((written_at, record)) = stored else {
            return Ok(Self { commands, key, written_at: None, seen_write_back: None });
        };

        if record.is_held {
            let resumed = read::<u64>(journal, &StreamName::from_stored(RESUMED)).await;
            let resumed_at = resumed.map_err(Unavailable::new)?.map(|(resumed_at, _)| resumed_at);
            // A `resume` from before the hold does not count.
            if resumed_at.is_none_or(|resumed_at| resumed_at < written_at) {
                return Err(Unavailable::new(HELD));
            }
        }

        let seen_write_back = Some(record.write_back);
        Ok(Self { commands, key, written_at: Some(written_at), seen_write_back })
    }

    /// Holds the inbox, and fails, if there was a write-back that the inbox has not seen.
    ///
    /// Call this after opening the stream of rows. A restore after this check then ends that stream with an error, so
    /// the inbox reconnects and checks again.
    pub(super) async fn check(
        mut self,
        table: &dyn CommandTable,
        consumer: &Consumer,
    ) -> Result<(), Unavailable> {
        let Some(current) = table.last_write_back(consumer).await? else {
            // The journal is not in this database.
            return Ok(());
        };
        // A new inbox has lost no rows in an earlier restore, so it treats the current note as seen.
        let seen = self.seen_write_back.take().unwrap_or(current);

        // Write to the journal, and then read the note again. Just after a restore, the note may still be the old one,
        // because no node has noticed the loss yet. A write to the journal counts only after the write-back, so the
        // second read is up to date.
        self.write(HoldRecord { write_back: seen.clone(), is_held: false }).await?;
        let last = table.last_write_back(consumer).await?.unwrap_or_default();

        // The note is empty if there was never a write-back. That includes a journal that was restored from a backup,
        // since it gets a new table without the note of the former journal.
        if last.is_empty() || last == seen {
            return Ok(());
        }
        self.write(HoldRecord { write_back: last, is_held: true }).await?;
        Err(Unavailable::new(HELD))
    }

    /// Writes `record`. Fails if another node that runs the inbox has changed the stored record.
    async fn write(&mut self, record: HoldRecord) -> Result<(), Unavailable> {
        let mut writes = Writes::default();
        writes.require(self.key.clone(), self.written_at);
        writes.put(self.key.clone(), encode(&record));

        let written = Box::pin(self.commands.request_effect(writes)).await;
        self.written_at = Some(written.map_err(Unavailable::new)?);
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
