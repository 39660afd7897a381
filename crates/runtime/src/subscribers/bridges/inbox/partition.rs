//! Reads one partition of a topic for an inbox, from the position that the journal has recorded.
//!
//! That position is a [`Bookmark`]: an offset, and a *proof*, which is a number by which the adapter recognizes the
//! message before that offset. The effect of each message also records the next bookmark, on condition that the
//! partition's record is unchanged. So no message takes effect twice, even if two nodes run the inbox at once.
//!
//! | from    | when                                                               | to                       |
//! |---------|--------------------------------------------------------------------|--------------------------|
//! | loading | the record is not halted                                           | reading                  |
//! | loading | the record is halted                                               | halted                   |
//! | reading | the connection or the journal fails, or the record has changed     | loading, after a backoff |
//! | reading | the partition does not match the bookmark, several times in a row  | halted                   |
//! | halted  | an operator retries or discards the dead letter about the mismatch | reading                  |
//!
//! # Mismatches
//!
//! A partition does not match its bookmark in three cases:
//!
//! - The broker has removed messages before the inbox read them. The inbox goes on with the oldest message that is
//!   left.
//! - The partition's messages are not those that the inbox has read, for example because it was created again. After
//!   eight such mismatches in a row (`DIVERGENCES_MAX`), the inbox halts the partition until an operator has chosen
//!   where to go on.
//! - The partition has its former messages again, for example because a wrong address was corrected. The inbox returns
//!   to the [former bookmark](crate::subscribers::bridges::inbox::former_bookmarks).
//!
//! In the first two cases the inbox records a [`PartitionNotice`], which operators see as a dead letter.

use std::convert::Infallible;
use std::future::pending;
use std::time::Duration;

use catga_broker::{Bookmark, Divergence, Entry, Reading, Topic, Unavailable};
use catga_host::timeout;
use catga_vocabulary::{NO_CONTEXT, Offset, StreamName};
use futures_util::StreamExt;

use super::attempts::{Arrival, MessageOutcome, PartitionFence};
use super::connection::Connection;
use super::failed_message::{FailedMessage, PartitionNotice};
use super::former_bookmarks::{FormerBookmarks, is_proven};
use super::intake::{Intake, Interruption};
use super::partition_record::{PartitionRecord, offset_moved};
use crate::base::race::{race, yield_now};
use crate::base::stored_texts::name_of_message;
use crate::command::commit::Writes;
use crate::command::stored::read;
use crate::subscribers::bridges::with_call_timeout;
use crate::subscribers::is_settled;

/// An inbox may ignore messages for which it has no command. While it does, the bookmark is committed only at this
/// interval, instead of once for each message.
const IGNORED_INTERVAL: Duration = Duration::from_secs(1);

/// How often the broker is asked for the backlog while one message takes long.
const BACKLOG_INTERVAL: Duration = Duration::from_secs(30);

/// How often in a row the partition must fail to match the bookmark before it is halted. That takes about ten seconds.
/// A single mismatch proves nothing, since a new leader of a partition may briefly report an earlier end.
const DIVERGENCES_MAX: u32 = 8;

/// The reader of one partition.
pub(super) struct PartitionIntake<'a> {
    intake: &'a Intake<'a>,
    connection: Connection<'a>,
    topic: &'a dyn Topic,
    partition: String,
    /// The key of the partition's record.
    key: StreamName,
    /// The offset in the journal of the record's last write; `None` if there is no record yet.
    written_at: Option<Offset>,
    /// Where reading goes on.
    bookmark: Bookmark,
    /// Bookmarks that the inbox has given up, for example while its address led to the wrong brokers.
    former_bookmarks: FormerBookmarks,
    /// How often the partition was halted.
    halts: u32,
    /// True if `bookmark` is ahead of the record, because it has passed ignored messages.
    has_unrecorded_bookmark: bool,
    /// Until this time, ignored messages are passed without a commit.
    no_commit_until: Duration,
    /// The offset in the journal of this reader's last notice about removed messages.
    removal_notice_at: Option<Offset>,
}

/// The state to store in the partition's record: whether the inbox reads on, or waits for an operator.
#[derive(Clone, Copy)]
enum PartitionState {
    Reading,
    Halted,
}

impl<'a> PartitionIntake<'a> {
    pub(super) fn new(intake: &'a Intake<'a>, topic: &'a dyn Topic, partition: String) -> Self {
        Self {
            intake,
            connection: Connection::new(intake, Some(&partition)),
            topic,
            key: intake.target.inbox.partition_key(&partition),
            partition,
            written_at: None,
            bookmark: Bookmark::default(),
            former_bookmarks: FormerBookmarks::default(),
            halts: 0,
            has_unrecorded_bookmark: false,
            no_commit_until: Duration::ZERO,
            removal_notice_at: None,
        }
    }

    /// Reads the partition, and begins again after each failure, until this node no longer owns the inbox.
    pub(super) async fn run(mut self) {
        let mut divergences_in_a_row = 0;
        while let Err(Interruption::Failed(mut error)) = self.read().await {
            let divergence = error.divergence();
            divergences_in_a_row = if divergence.is_some() { divergences_in_a_row + 1 } else { 0 };
            if let Some(divergence) = divergence
                && divergences_in_a_row >= DIVERGENCES_MAX
            {
                divergences_in_a_row = 0;
                if let Err(Interruption::Failed(halt_error)) = self.halt(&error, divergence).await {
                    error = halt_error;
                }
            }

            if self.connection.back_off(&error).await.is_err() {
                return;
            }
        }
    }

    /// Loads the record, connects once, and takes messages until an interruption.
    async fn read(&mut self) -> Result<Infallible, Interruption> {
        self.load().await?;
        self.return_to_former_bookmark().await?;

        let topic = self.topic;
        let host = self.intake.host();
        let mut readings =
            self.connection.open(topic.resume(&self.partition, self.bookmark)).await?;
        loop {
            let next = self.connection.next(&mut readings);
            let reading = if self.has_unrecorded_bookmark {
                timeout(host, IGNORED_INTERVAL, next).await.ok()
            } else {
                Some(next.await)
            };

            match reading.transpose()? {
                // The address may lead back to brokers that the inbox has read before, so this entry may already have
                // taken effect. The adapter cannot notice that if the bookmark has no proof. So check the former
                // bookmarks first, and start over if one of them matches.
                Some(Reading::Entry(..))
                    if !is_proven(self.bookmark) && self.return_to_former_bookmark().await? =>
                {
                    return Err(offset_moved().into());
                }
                Some(Reading::Entry(entry, after)) => self.take(&entry, after).await?,
                Some(Reading::Waiting(behind)) => self.connection.lane.set_behind(behind),
                Some(Reading::Adopted(proof)) => {
                    self.record(Bookmark { proof, ..self.bookmark }).await?
                }
                Some(Reading::Removed(first_kept)) => self.pass_removed(first_kept).await?,
                Some(Reading::Passed(after)) => self.record(after).await?,
                // `Reading` is non-exhaustive.
                Some(_) => {}
                // Timeout: nothing has followed the ignored messages. Record the bookmark now, or they would be
                // reported as lost once the broker removes them.
                None => self.record(self.bookmark).await?,
            }
        }
    }

    /// Loads the partition's record from the journal, and waits while the partition is halted.
    async fn load(&mut self) -> Result<(), Interruption> {
        let journal = &*self.intake.handlers.commands.node.journal;
        // Set once an operator has retried or discarded the notice: the record's `written_at` as last read.
        let mut settled_write = None;
        loop {
            let (written_at, record) = read::<PartitionRecord>(journal, &self.key).await?.unzip();
            let record = record.unwrap_or_default();
            self.written_at = written_at;
            self.bookmark = Bookmark { offset: record.offset, proof: record.proof };
            self.former_bookmarks = FormerBookmarks::from_stored(&record);
            self.halts = record.halts;
            self.has_unrecorded_bookmark = false;
            self.topic.recorded(&self.partition, record.offset);

            // Tell a discard from a retry: only a retry rewrites the record. After a discard, the record still says
            // "halted", but has the offset at which to go on.
            let is_discarded = settled_write == written_at;
            if !record.is_halted || is_discarded {
                return Ok(());
            }

            let notice_at = written_at.map(|written_at| record.notice_at(written_at));
            if self.is_notice_settled(notice_at).await? {
                // A retry writes another offset into the record, so the record must be read again.
                settled_write = written_at;
                continue;
            }

            let why = "it was created again or has lost messages; retry or discard the dead letter that says so";
            self.intake.back_off(&self.connection.lane.work, &why).await?;
        }
    }

    /// Takes the message of `entry`, and moves on to the bookmark `after` it.
    async fn take(&mut self, entry: &Entry, after: Bookmark) -> Result<(), Interruption> {
        let lane = self.connection.lane.clone();
        let host = self.intake.host();
        // The message itself counts as waiting until it is done.
        lane.set_behind(entry.behind.saturating_add(1));

        let mut arrival = Arrival::new(&lane.work, name_of_message(&self.partition, entry.offset));
        arrival.partition =
            Some(PartitionFence { key: &self.key, written_at: self.written_at, halts: self.halts });
        arrival.writes = self.writes(after, PartitionState::Reading);
        // `watch_backlog` never ends, so the race always ends with the outcome of the message.
        let Err(outcome) =
            race(self.intake.take(&entry.message, arrival), self.watch_backlog(entry.offset)).await;

        match outcome? {
            MessageOutcome::Recorded(written_at) => self.adopt(after, written_at),
            MessageOutcome::Ignored if host.now() < self.no_commit_until => {
                self.bookmark = after;
                self.has_unrecorded_bookmark = true;
                // Yield, since nothing else is awaited here, and a long run of ignored messages could starve other
                // tasks.
                yield_now().await;
            }
            MessageOutcome::Ignored | MessageOutcome::Duplicate => {
                self.record(after).await?;
                self.no_commit_until = host.now().saturating_add(IGNORED_INTERVAL);
            }
        }

        lane.set_behind(entry.behind);
        lane.work.advanced();
        Ok(())
    }

    /// Keeps the reported backlog current while the message at `offset` is not done.
    async fn watch_backlog(&self, offset: u64) -> Infallible {
        let host = self.intake.host();
        loop {
            host.sleep(BACKLOG_INTERVAL).await;
            // After a failure the backlog just keeps its last value.
            if let Ok(behind) = with_call_timeout(host, self.backlog_from(offset)).await {
                self.connection.lane.set_behind(behind.max(1));
            }
        }
    }

    /// Asks the broker how many messages there are from `offset` on. This opens a second read of the partition, since
    /// the first one is not polled while a message runs.
    async fn backlog_from(&self, offset: u64) -> Result<u64, Unavailable> {
        let bookmark = Bookmark { offset, proof: 0 };
        let mut readings = self.topic.resume(&self.partition, bookmark).await?;
        loop {
            match readings.next().await.transpose()? {
                Some(Reading::Waiting(behind)) => return Ok(behind),
                Some(Reading::Entry(entry, _)) => return Ok(entry.behind.saturating_add(1)),
                Some(_) => {}
                // The read has ended without a number. The caller's timeout ends this wait.
                None => pending().await,
            }
        }
    }

    /// Records the bookmark `next` in an effect of its own.
    async fn record(&mut self, next: Bookmark) -> Result<(), Interruption> {
        self.commit(self.writes(next, PartitionState::Reading), next).await
    }

    /// Commits `writes`, which record the bookmark `next`. Fails if another effect has changed the record.
    async fn commit(&mut self, writes: Writes, next: Bookmark) -> Result<(), Interruption> {
        let committer = &self.intake.handlers.commands.committer;
        let committed = committer.commit_writes(writes, &NO_CONTEXT).await?;
        let written_at = committed.ok_or_else(offset_moved)?;
        self.adopt(next, written_at);
        Ok(())
    }

    /// Moves on to the bookmark `next`, which the effect at `written_at` has recorded.
    fn adopt(&mut self, next: Bookmark, written_at: Offset) {
        self.written_at = Some(written_at);
        self.bookmark = next;
        self.has_unrecorded_bookmark = false;
        self.topic.recorded(&self.partition, next.offset);
    }

    /// The writes that record the bookmark `next`, on condition that the record is unchanged.
    fn writes(&self, next: Bookmark, state: PartitionState) -> Writes {
        let record = PartitionRecord {
            offset: next.offset,
            proof: next.proof,
            is_halted: matches!(state, PartitionState::Halted),
            halts: self.halts,
            ..self.former_bookmarks.to_stored()
        };
        record.writes(self.key.clone(), self.written_at)
    }

    /// True if an operator has retried or discarded the notice at the journal offset `notice_at`, or if there is no
    /// notice.
    async fn is_notice_settled(&self, notice_at: Option<Offset>) -> Result<bool, Interruption> {
        let Some(notice_at) = notice_at else { return Ok(true) };
        let journal = &*self.intake.handlers.commands.node.journal;
        Ok(is_settled(journal, self.intake.target.inbox.name, notice_at).await?)
    }

    /// Moves past the unread messages that the broker has removed, to the offset `first_kept`, and reports the loss.
    async fn pass_removed(&mut self, first_kept: u64) -> Result<(), Interruption> {
        let from = self.bookmark.offset;
        let last = first_kept.saturating_sub(1);
        let error = format!(
            "the broker has removed the offsets {from} to {last} of `{}` before the inbox read them; recover those \
             that were meant for it elsewhere, and discard this",
            self.partition
        );
        let next = Bookmark { offset: first_kept, ..self.bookmark };

        // While the dead letter about the previous loss is open, a further loss is only logged. Otherwise a topic that
        // keeps dropping messages would fill the queue of dead letters, and so pause the inbox.
        if !self.is_notice_settled(self.removal_notice_at).await? {
            tracing::error!(inbox = self.intake.target.inbox.name, "{error}");
            return self.record(next).await;
        }

        // Keep the current bookmark as a former one, so that the inbox can return to it. Perhaps nothing was removed:
        // the address may lead to the wrong brokers, whose topic begins beyond the bookmark.
        self.former_bookmarks.keep(self.bookmark);
        let retry_from = None;
        self.record_with_notice(next, error, retry_from).await?;
        self.removal_notice_at = self.written_at;
        Ok(())
    }

    /// Halts a partition whose messages are not those that the inbox has read, until an operator has chosen where to go
    /// on.
    ///
    /// The inbox cannot choose by itself: going back could repeat commands, and going on could skip some. So it records
    /// a notice, which the operator sees as a dead letter:
    /// - A retry reads from the first offset that may be unread.
    /// - A discard reads from `divergence.resume_at`, and skips any unread messages before that offset.
    async fn halt(
        &mut self,
        why: &Unavailable,
        divergence: Divergence,
    ) -> Result<(), Interruption> {
        let resume_at = divergence.resume_at;
        let unread_from = match self.find_former_bookmark(0).await? {
            // The inbox has read this very partition before, up to the former bookmark.
            Some(former) => former.offset,
            None => divergence.unread_from,
        };
        let error = format!(
            "{why}; retry this to read `{}` from offset {unread_from}, or discard it to read from offset {resume_at}. \
             If the address of the brokers is or was wrong, correct it before you retry",
            self.partition
        );

        self.former_bookmarks.keep(self.bookmark);
        self.connection.lane.set_behind(0);
        self.halts += 1;
        let after_discard = Bookmark { offset: resume_at, proof: 0 };
        self.record_with_notice(after_discard, error, Some(unread_from)).await
    }

    /// Moves forward to a former bookmark if the partition matches that bookmark again. Returns true if it has done so.
    ///
    /// This overrides the offset that an operator has chosen after a halt, since the messages before a former bookmark
    /// have already taken effect.
    async fn return_to_former_bookmark(&mut self) -> Result<bool, Interruption> {
        let Some(former) = self.find_former_bookmark(self.bookmark.offset).await? else {
            return Ok(false);
        };

        // Swap the two bookmarks: the current one becomes a former one, in case the address changes once more.
        self.former_bookmarks.remove(former);
        if self.bookmark != former {
            self.former_bookmarks.keep(self.bookmark);
        }
        self.record(former).await?;

        tracing::warn!(
            inbox = self.intake.target.inbox.name,
            partition = self.partition,
            offset = former.offset,
            "the partition has its former messages again; going on after them"
        );
        Ok(true)
    }

    /// Finds the highest former bookmark at or after `offset` that the adapter recognizes in the partition.
    async fn find_former_bookmark(
        &mut self,
        offset: u64,
    ) -> Result<Option<Bookmark>, Interruption> {
        for former in self.former_bookmarks.at_or_after(offset) {
            if self.connection.open(self.topic.recognizes(&self.partition, former)).await? {
                return Ok(Some(former));
            }
        }
        Ok(None)
    }

    /// Records the bookmark `next` in one effect with a notice that shows `error`.
    ///
    /// If `retry_from` is set, the notice halts the partition, and a retry of the notice reads from that offset.
    async fn record_with_notice(
        &mut self,
        next: Bookmark,
        error: String,
        retry_from: Option<u64>,
    ) -> Result<(), Interruption> {
        let partition =
            Some(PartitionNotice { name: self.partition.clone(), retry_from, halts: self.halts });
        let failed = FailedMessage { attempts: 1, error, partition, ..FailedMessage::default() };
        let state =
            if retry_from.is_some() { PartitionState::Halted } else { PartitionState::Reading };

        let mut writes = self.writes(next, state);
        writes.events.push(failed.into_event(self.intake.target.inbox.stream()));
        self.commit(writes, next).await
    }
}
