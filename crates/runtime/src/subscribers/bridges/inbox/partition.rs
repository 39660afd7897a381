use std::convert::Infallible;
use std::future::pending;
use std::time::Duration;

use catga_broker::{Bookmark, Divergence, Entry, Reading, Topic, Unavailable};
use catga_core::{NO_CONTEXT, Offset, StreamName};
use catga_host::timeout;
use futures_util::StreamExt;

use super::failed_message::PartitionNotice;
use super::former_bookmarks::{FormerBookmarks, is_proven};
use super::intake::{MessageOrigin, MessageOutcome};
use super::partition_record::{PartitionRecord, record_writes};
use crate::base::error_marks::name_of_message;
use crate::base::race::{race, yield_now};
use crate::command::commit::Writes;
use crate::command::stored::read;
use crate::subscribers::bridges::connection::{Connection, Interruption};
use crate::subscribers::bridges::{FailedMessage, Intake, with_call_timeout};
use crate::subscribers::is_settled;

const LOG_TARGET: &str = "catga_runtime::read::bridge::partition";

/// The minimum interval between offset commits for ignored messages.
const IGNORED_INTERVAL: Duration = Duration::from_secs(1);

/// The interval at which the backlog is asked for while one message takes long.
const BACKLOG_INTERVAL: Duration = Duration::from_secs(30);

/// The failures in a row, about ten seconds, after which a divergence needs an operator. A new leader of a partition
/// may briefly report an earlier end.
const DIVERGENCES_MAX: u32 = 8;

/// Consumes a partition from its recorded bookmark. Each effect records the next bookmark, on condition that the
/// record is unchanged. So no message takes effect twice, even if two nodes act as the owner.
pub(super) struct PartitionIntake<'a> {
    intake: &'a Intake<'a>,
    connection: Connection<'a>,
    topic: &'a dyn Topic,
    partition: String,
    key: StreamName,
    /// The offset of the record's last write.
    written: Option<Offset>,
    bookmark: Bookmark,
    former: FormerBookmarks,
    halts: u32,
    /// True if the bookmark has passed ignored messages since it was recorded.
    is_unrecorded: bool,
    /// Until when ignored messages are passed without a commit.
    ignored_until: Duration,
    /// The last dead letter about removed messages.
    removal: Option<Offset>,
}

impl<'a> PartitionIntake<'a> {
    pub(crate) fn new(intake: &'a Intake<'a>, topic: &'a dyn Topic, partition: String) -> Self {
        Self {
            intake,
            connection: Connection::new(intake, Some(&partition)),
            topic,
            key: intake.target.inbox.partition_key(&partition),
            partition,
            written: None,
            bookmark: Bookmark::default(),
            former: FormerBookmarks::default(),
            halts: 0,
            is_unrecorded: false,
            ignored_until: Duration::ZERO,
            removal: None,
        }
    }

    /// Reads again after each failure, until this node no longer owns the inbox.
    pub(super) async fn run(mut self) {
        let mut divergences = 0;
        while let Err(Interruption::Failed(mut error)) = self.read().await {
            divergences = error.divergence().map_or(0, |_| divergences + 1);
            if let Some(divergence) = error.divergence().filter(|_| divergences >= DIVERGENCES_MAX)
            {
                divergences = 0;
                if let Err(Interruption::Failed(other)) = self.halt(&error, divergence).await {
                    error = other;
                }
            }
            if self.connection.failed(&error).await.is_err() {
                return;
            }
        }
    }

    async fn read(&mut self) -> Result<Infallible, Interruption> {
        self.load().await?;
        self.return_to_former().await?;
        let topic = self.topic;
        let host = self.intake.host();
        let mut readings =
            self.connection.open(topic.resume(&self.partition, self.bookmark)).await?;
        loop {
            let next = self.connection.next(&mut readings);
            let reading = match self.is_unrecorded {
                true => timeout(host, IGNORED_INTERVAL, next).await.ok(),
                false => Some(next.await),
            };
            match reading.transpose()? {
                // Without a proof, an adapter does not notice that its address leads to other brokers again.
                Some(Reading::Entry(..))
                    if !is_proven(self.bookmark) && self.return_to_former().await? =>
                {
                    return Err(moved().into());
                }
                Some(Reading::Entry(entry, after)) => self.take(&entry, after).await?,
                Some(Reading::Waiting(behind)) => self.connection.lane.set_behind(behind),
                Some(Reading::Adopted(proof)) => {
                    self.record(Bookmark { proof, ..self.bookmark }).await?
                }
                Some(Reading::Removed(first)) => self.report_removed(first).await?,
                Some(Reading::Passed(after)) => self.record(after).await?,
                // Otherwise ignored messages would count as lost once the broker removes them.
                None => self.record(self.bookmark).await?,
                Some(_) => {}
            }
        }
    }

    /// Reads the record, and waits while it is halted.
    async fn load(&mut self) -> Result<(), Interruption> {
        let journal = &*self.intake.handlers.commands.node.journal;
        let mut settled = None;
        loop {
            let (written, record) = read::<PartitionRecord>(journal, &self.key).await?.unzip();
            let record = record.unwrap_or_default();
            let PartitionRecord { offset, proof, is_halted, halts, notice, .. } = record;
            self.former = FormerBookmarks::from_stored(&record);
            (self.written, self.bookmark) = (written, Bookmark { offset, proof });
            (self.halts, self.is_unrecorded) = (halts, false);
            self.topic.recorded(&self.partition, offset);
            if !is_halted || settled == written {
                return Ok(());
            }
            if self.is_settled(notice.map(Offset).or(written)).await? {
                // A retry has written the record, so read it again.
                settled = written;
                continue;
            }
            let why = "it was created again or has lost messages; retry or discard the dead letter that says so";
            self.intake.wait_after(&self.connection.lane.work, &why).await?;
        }
    }

    /// Moves on to a former bookmark if its partition is back, whatever the operator has chosen: the messages before it
    /// have taken effect.
    async fn return_to_former(&mut self) -> Result<bool, Interruption> {
        let Some(former) = self.find_former(self.bookmark.offset).await? else { return Ok(false) };
        self.former.remove(former);
        if self.bookmark != former {
            self.former.keep(self.bookmark);
        }
        self.record(former).await?;
        tracing::warn!(target: LOG_TARGET,
            inbox = self.intake.target.inbox.name,
            partition = self.partition,
            offset = former.offset,
            "the partition has its former messages again; going on after them"
        );
        Ok(true)
    }

    /// The furthest former bookmark from `offset` on whose message the partition has.
    async fn find_former(&mut self, offset: u64) -> Result<Option<Bookmark>, Interruption> {
        for former in self.former.reaching(offset) {
            if self.connection.open(self.topic.recognizes(&self.partition, former)).await? {
                return Ok(Some(former));
            }
        }
        Ok(None)
    }

    async fn take(&mut self, entry: &Entry, after: Bookmark) -> Result<(), Interruption> {
        let lane = self.connection.lane.clone();
        let host = self.intake.host();
        lane.set_behind(entry.behind.saturating_add(1));
        let name = name_of_message(&self.partition, entry.offset);
        let fence = Some((&self.key, self.written));
        let writes = self.writes(after, false);
        let work = &lane.work;
        let halts = self.halts;
        let origin =
            MessageOrigin { work, name, halts, fence, writes, is_looping: false, limit: None };
        let Err(outcome) =
            race(self.intake.take(&entry.message, origin), self.watch_backlog(entry.offset)).await;
        match outcome? {
            MessageOutcome::Recorded(at) => self.recorded(at, after),
            MessageOutcome::Ignored if host.now() < self.ignored_until => {
                (self.bookmark, self.is_unrecorded) = (after, true);
                yield_now().await;
            }
            MessageOutcome::Ignored | MessageOutcome::Duplicate => {
                self.record(after).await?;
                self.ignored_until = host.now().saturating_add(IGNORED_INTERVAL);
            }
        }
        lane.set_behind(entry.behind);
        lane.work.advanced();
        Ok(())
    }

    /// Keeps the backlog current while the message at `offset` is not done.
    async fn watch_backlog(&self, offset: u64) -> Infallible {
        let host = self.intake.host();
        loop {
            host.sleep(BACKLOG_INTERVAL).await;
            let backlog = async {
                let mut readings =
                    self.topic.resume(&self.partition, Bookmark { offset, proof: 0 }).await?;
                loop {
                    match readings.next().await.transpose()? {
                        Some(Reading::Waiting(behind)) => return Ok(behind),
                        Some(Reading::Entry(entry, _)) => {
                            return Ok(entry.behind.saturating_add(1));
                        }
                        Some(_) => {}
                        None => pending().await,
                    }
                }
            };
            if let Ok(behind) = with_call_timeout(host, backlog).await {
                self.connection.lane.set_behind(behind.max(1));
            }
        }
    }

    /// Goes on at `first`. The loss is a dead letter unless the last one is still open, so that a topic that always
    /// drops messages does not pause the inbox.
    async fn report_removed(&mut self, first: u64) -> Result<(), Interruption> {
        let from = self.bookmark.offset;
        let last = first.saturating_sub(1);
        let error = format!(
            "the broker has removed the offsets {from} to {last} of `{}` before the inbox read them; recover those \
             that were meant for it elsewhere, and discard this",
            self.partition
        );
        let next = Bookmark { offset: first, ..self.bookmark };
        if !self.is_settled(self.removal).await? {
            tracing::error!(target: LOG_TARGET, inbox = self.intake.target.inbox.name, "{error}");
            return self.record(next).await;
        }
        // A topic at wrong brokers may begin beyond the bookmark.
        self.former.keep(self.bookmark);
        self.notify(next, error, None).await?;
        self.removal = self.written;
        Ok(())
    }

    /// Stops until an operator has chosen where to go on. Reading from the start could repeat commands, and reading
    /// on could skip some.
    async fn halt(
        &mut self,
        why: &Unavailable,
        divergence: Divergence,
    ) -> Result<(), Interruption> {
        let Divergence { unread_from, resume_at } = divergence;
        let unread_from = self.find_former(0).await?.map_or(unread_from, |former| former.offset);
        let error = format!(
            "{why}; retry this to read `{}` from offset {unread_from}, or discard it to read from offset {resume_at}. \
             If the address of the brokers is or was wrong, correct it before you retry",
            self.partition
        );
        self.former.keep(self.bookmark);
        self.connection.lane.set_behind(0);
        self.halts += 1;
        self.notify(Bookmark { offset: resume_at, proof: 0 }, error, Some(unread_from)).await
    }

    /// Records `next` with a dead letter, which halts the partition if its retry sets an offset.
    async fn notify(
        &mut self,
        next: Bookmark,
        error: String,
        retry_from: Option<u64>,
    ) -> Result<(), Interruption> {
        let partition =
            Some(PartitionNotice { name: self.partition.clone(), retry_from, halts: self.halts });
        let failed = FailedMessage { attempts: 1, error, partition, ..FailedMessage::default() };
        let mut writes = self.writes(next, retry_from.is_some());
        writes.events.push(failed.into_event(self.intake.target.inbox.stream()));
        self.commit(writes, next).await
    }

    async fn record(&mut self, next: Bookmark) -> Result<(), Interruption> {
        self.commit(self.writes(next, false), next).await
    }

    async fn commit(&mut self, writes: Writes, next: Bookmark) -> Result<(), Interruption> {
        let at = self.intake.handlers.commands.committer.commit_writes(writes, &NO_CONTEXT).await?;
        self.recorded(at.ok_or_else(moved)?, next);
        Ok(())
    }

    fn recorded(&mut self, at: Offset, next: Bookmark) {
        (self.written, self.bookmark, self.is_unrecorded) = (Some(at), next, false);
        self.topic.recorded(&self.partition, next.offset);
    }

    fn writes(&self, next: Bookmark, is_halted: bool) -> Writes {
        let Bookmark { offset, proof } = next;
        let halts = self.halts;
        let record = PartitionRecord { offset, proof, is_halted, halts, ..self.former.to_stored() };
        record_writes(self.key.clone(), self.written, &record)
    }

    /// True unless the effect at `notice` has a dead letter that is still open.
    async fn is_settled(&self, notice: Option<Offset>) -> Result<bool, Interruption> {
        let Some(at) = notice else { return Ok(true) };
        let journal = &*self.intake.handlers.commands.node.journal;
        Ok(is_settled(journal, self.intake.target.inbox.name, at).await?)
    }
}

pub(super) fn moved() -> Unavailable {
    Unavailable::new("another effect has moved the offset; reading from there")
}
