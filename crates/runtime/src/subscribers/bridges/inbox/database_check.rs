//! [Holds](crate::command::hold) the journal if the database of an inbox has gone back, or is another one.
//!
//! The program's tables then lack rows whose sagas are in the journal, and their sequences repeat numbers. A new row
//! could get the key `order-11` of a lost row, be taken for a retry of that row's ended saga, and begin no saga.
//!
//! The journal records what the inbox has seen of its database. A node compares that at its start, the inbox each time
//! that it has connected, and a [task](crate::command::hold::database_watch) while it has no connection:
//!
//! | what differs | after |
//! |---|---|
//! | the identity of the table | a restored dump, or a copy |
//! | one of the last acknowledged rows, or the newest step, is missing | a failover with a loss, or an older disk |
//! | the note of the last write-back | the same, if the database stores the journal too |

use std::convert::Infallible;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use catga_broker::{CommandTable, Consumer, Source, TableHistory, Unavailable};
use catga_host::timeout;
use catga_vocabulary::{Fault, Offset, StreamName};
use parking_lot::Mutex;
use prost::Message;
use tokio::sync::{Notify, watch};

use super::intake::InboxTarget;
use crate::command::Commands;
use crate::command::commit::Writes;
use crate::command::hold::{self, DATABASE_ADVICE};
use crate::command::stored::{encode, read};

/// The key of a [`Seen`] is this prefix, followed by the name of the inbox.
const PREFIX: &str = "catga.agenda/inbox-hold/";

/// How long a starting node or some work waits for the database. Without an answer it goes on.
const ANSWER_WAIT: Duration = Duration::from_secs(5);

/// How long a check without a connection of the inbox counts. Each opens a connection.
const ANSWERED_VALIDITY: Duration = Duration::from_secs(1);

/// The same if the database has not answered, and may be back at any moment.
const UNANSWERED_VALIDITY: Duration = Duration::from_millis(100);

/// The shortest time between two effects that record an acknowledgement or a step.
const RECORD_INTERVAL: Duration = Duration::from_secs(1);

/// What an inbox has seen of its database.
#[derive(Clone, PartialEq, Message)]
struct Seen {
    /// See [`TableHistory::write_back`].
    #[prost(string, tag = "1")]
    write_back: String,
    /// True if an earlier release has stopped the inbox with this record, until the next `resume`.
    #[prost(bool, tag = "2")]
    is_held: bool,
    /// See [`TableHistory::identity`]. Empty in the record of an earlier release.
    #[prost(string, tag = "3")]
    identity: String,
    /// The highest receipt of an acknowledgement.
    #[prost(uint64, tag = "4")]
    receipt: u64,
    /// The offset of the latest hold before this was seen. The `resume` of a later hold accepts the database as it is.
    #[prost(uint64, tag = "5")]
    after_hold: u64,
    /// See [`Consumer::last_seen`].
    #[prost(string, tag = "6")]
    last_seen: String,
}

/// The check of one inbox. It outlasts its connections.
pub(super) struct DatabaseCheck<'a> {
    commands: &'a Commands,
    table: &'a dyn CommandTable,
    key: StreamName,
    /// The highest receipt in this process, which the journal may not have yet.
    receipt: AtomicU64,
    has_new_receipt: Notify,
    /// What the last connection that has passed the check has seen.
    last_seen: Mutex<watch::Sender<String>>,
}

impl InboxTarget {
    /// Makes a check without a connection of the inbox, if the source is a database. False if that did not answer.
    pub(crate) async fn check_database(&self, commands: &Commands) -> Result<bool, Fault> {
        let Source::Queue(queue) = &self.inbox.source else { return Ok(true) };
        let Some(table) = queue.command_table() else { return Ok(true) };
        let check = DatabaseCheck::new(commands, table, self.inbox.name);
        commands.pauses.refresh(&commands.node).await?;
        let Some(seen) = check.seen().await? else { return Ok(true) };
        if commands.pauses.is_held() || !commands.ids.has_session() {
            return Ok(true);
        }

        let mut consumer = self.inbox.consumer();
        consumer.incarnation = commands.node.journal.incarnation();
        let found = table.history(&consumer, seen.receipt, &seen.last_seen);
        let Ok(Ok(found)) = timeout(&*commands.node.host, ANSWER_WAIT, found).await else {
            return Ok(false);
        };
        // Meanwhile, another check may have held the journal for the same cause.
        if !seen.is_continued_by(&found) && check.seen().await?.is_some() {
            check.hold(self.inbox.name).await?;
        }
        Ok(true)
    }

    /// Makes each check of the database for which work waits. Never ends.
    pub(crate) async fn keep_checking(&self, commands: &Commands) {
        let Some(watch) = &self.database else { return };
        let host = &*commands.node.host;
        loop {
            watch.until_wanted().await;
            let has_answered = loop {
                match self.check_database(commands).await {
                    Ok(has_answered) => break has_answered,
                    Err(fault) => {
                        tracing::debug!(%fault, "cannot check the database of an inbox; trying again")
                    }
                }
                host.sleep(UNANSWERED_VALIDITY).await;
            };
            watch.checked();
            let validity = if has_answered { ANSWERED_VALIDITY } else { UNANSWERED_VALIDITY };
            host.sleep(validity).await;
        }
    }
}

impl Seen {
    fn is_continued_by(&self, found: &TableHistory) -> bool {
        // A journal that was restored from a backup gets a new table, without the note of the former one.
        let has_same_note = found.write_back.is_empty() || found.write_back == self.write_back;
        let is_same_table = self.identity.is_empty() || self.identity == found.identity;
        !self.is_held && has_same_note && is_same_table && !found.lacks_commits
    }
}

impl<'a> DatabaseCheck<'a> {
    pub(super) fn new(commands: &'a Commands, table: &'a dyn CommandTable, inbox: &str) -> Self {
        let key = StreamName::from_stored([PREFIX, inbox].concat());
        Self {
            commands,
            table,
            key,
            receipt: AtomicU64::new(0),
            has_new_receipt: Notify::new(),
            last_seen: Mutex::default(),
        }
    }

    /// Holds the journal, and fails, unless the database continues what the inbox has seen.
    ///
    /// Call this after opening the stream of rows. A restore after this check then ends that stream with an error, so
    /// the inbox reconnects and checks again.
    pub(super) async fn run(&self, consumer: &Consumer) -> Result<(), Unavailable> {
        let Commands { node, pauses, .. } = self.commands;
        let held = || Unavailable::new("the rows wait until `resume`");
        // If the database stores the journal, its note may still be the old one, because no node has noticed the loss.
        // An effect counts only after the write-back.
        self.record_receipt().await.map_err(Unavailable::new)?;
        if pauses.confirm_hold(node).await.map_err(Unavailable::new)? {
            return Err(held());
        }

        let after_hold = pauses.hold.lock().imposed_at.0;
        if let Some(seen) = self.seen().await.map_err(Unavailable::new)? {
            let found = self.table.history(consumer, seen.receipt, &seen.last_seen).await?;
            if !seen.is_continued_by(&found) {
                self.hold(consumer.inbox).await.map_err(Unavailable::new)?;
                return Err(held());
            }
            if seen.identity == found.identity {
                *self.last_seen.lock() = consumer.last_seen.clone();
                return Ok(());
            }
        }

        self.receipt.store(0, Ordering::Relaxed);
        *self.last_seen.lock() = consumer.last_seen.clone();
        let TableHistory { identity, write_back, .. } = self.table.history(consumer, 0, "").await?;
        let seen = Seen { write_back, identity, after_hold, ..Seen::default() };
        let mut writes = Writes::default();
        writes.put(self.key.clone(), encode(&seen));
        Box::pin(self.commands.request_writes(writes)).await.map_err(Unavailable::new)
    }

    /// Notes that the database has confirmed an acknowledgement with `receipt`.
    pub(super) fn acknowledged(&self, receipt: u64) {
        if self.receipt.fetch_max(receipt, Ordering::Relaxed) < receipt {
            self.has_new_receipt.notify_one();
        }
    }

    /// Records the highest receipt and what was last seen whenever they have changed.
    pub(super) async fn keep_recording(&self) -> Infallible {
        let host = &*self.commands.node.host;
        loop {
            let _ = timeout(host, RECORD_INTERVAL, self.has_new_receipt.notified()).await;
            // After a failure, the next round tries again.
            if self.record_news().await.unwrap_or(true) {
                host.sleep(RECORD_INTERVAL).await;
            }
        }
    }

    /// Records the highest receipt and what was last seen, if the journal lacks one. True if it did.
    pub(super) async fn record_news(&self) -> Result<bool, Fault> {
        let has_news = self.stored().await?.is_some_and(|(_, seen)| self.updated(&seen) != seen);
        if has_news {
            self.record_receipt().await?;
        }
        Ok(has_news)
    }

    /// `seen`, with what this process has seen since.
    fn updated(&self, seen: &Seen) -> Seen {
        let mut seen = seen.clone();
        seen.receipt = seen.receipt.max(self.receipt.load(Ordering::Relaxed));
        let last_seen = self.last_seen.lock().borrow().clone();
        if !last_seen.is_empty() {
            seen.last_seen = last_seen;
        }
        seen
    }

    /// Writes the record again with the highest receipt, if there is a record.
    async fn record_receipt(&self) -> Result<(), Fault> {
        let Some((written_at, seen)) = self.stored().await? else { return Ok(()) };
        let seen = self.updated(&seen);
        let mut writes = Writes::default();
        writes.require(self.key.clone(), Some(written_at));
        writes.put(self.key.clone(), encode(&seen));
        Box::pin(self.commands.request_writes(writes)).await
    }

    /// What the database must continue. `None` for a new inbox, and after a hold.
    async fn seen(&self) -> Result<Option<Seen>, Fault> {
        let held_at = self.commands.pauses.hold.lock().imposed_at.0;
        let seen = self.stored().await?.map(|(_, seen)| seen);
        Ok(seen.filter(|seen| seen.after_hold >= held_at))
    }

    async fn stored(&self) -> Result<Option<(Offset, Seen)>, Fault> {
        let journal = &*self.commands.node.journal;
        let Some((written_at, mut seen)) = read::<Seen>(journal, &self.key).await? else {
            return Ok(None);
        };
        seen.is_held = seen.is_held && hold::resumed_at(journal).await? < written_at;
        Ok(Some((written_at, seen)))
    }

    async fn hold(&self, inbox: &str) -> Result<(), Fault> {
        let cause = format!(
            "the database of the inbox `{inbox}` was restored, is a copy, or has lost commits. {DATABASE_ADVICE}"
        );
        hold::impose(self.commands, &cause).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stored_record_keeps_its_bytes() {
        let former = Seen { write_back: "at".to_owned(), is_held: true, ..Seen::default() };
        assert_eq!(&encode(&former)[..], b"\x01\x0a\x02at\x10\x01");
        let seen = Seen { identity: "db".to_owned(), receipt: 7, after_hold: 9, ..Seen::default() };
        assert_eq!(&encode(&seen)[..], b"\x01\x1a\x02db\x20\x07\x28\x09");
        let with_step = Seen { last_seen: "7 61".to_owned(), ..Seen::default() };
        assert_eq!(&encode(&with_step)[..], b"\x01\x32\x047 61");
    }
}
