//! Handles a partition that does not match the inbox's stored position, its *bookmark*. There are three cases:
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

use catga_broker::{Bookmark, Divergence, Unavailable};

use super::{PartitionIntake, PartitionState};
use crate::subscribers::bridges::inbox::failed_message::{FailedMessage, PartitionNotice};
use crate::subscribers::bridges::inbox::intake::Interruption;

impl PartitionIntake<'_> {
    /// Moves past the unread messages that the broker has removed, to the offset `first_kept`, and reports the loss.
    pub(super) async fn pass_removed(&mut self, first_kept: u64) -> Result<(), Interruption> {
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
    pub(super) async fn halt(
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
    pub(super) async fn return_to_former_bookmark(&mut self) -> Result<bool, Interruption> {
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
