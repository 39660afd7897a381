//! The thread that owns the applier, so that disk waits do not block the driver.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use catga_journal::{Applier, LogSnapshot, PendingSnapshot, Role};
use catga_vocabulary::{Fault, Offset};
use tokio::sync::mpsc;

use crate::format::bookmark::Bookmark;
use crate::messages::{ApplyBatch, ApplyMessage, DriverMessage};
use crate::shared::TapeShared;
use crate::{DataDir, faults};

/// The driver reads and builds no records while this many bytes wait for the applier.
pub(crate) const BACKLOG_BYTES_MAX: usize = 16 << 20;

pub(crate) struct ApplyThread {
    pub(crate) shared: Arc<TapeShared>,
    pub(crate) applier: Box<dyn Applier>,
    pub(crate) dir: Option<DataDir>,
    /// The bookmark for restarts. It is at the last entry, or a whole window before the last record, so that the loss
    /// of a recent barrier does not prevent a restart.
    pub(crate) restart: Bookmark,
    /// Replaces `restart` when it leaves the window.
    pub(crate) next_restart: Bookmark,
    /// The bookmark for peers. The tape may be cut beyond the last entry.
    pub(crate) latest: Bookmark,
}

impl ApplyThread {
    pub(crate) async fn run(mut self, mut work: mpsc::UnboundedReceiver<ApplyMessage>) {
        let failure = loop {
            let done = match work.recv().await {
                Some(ApplyMessage::Stop(failure)) => break failure,
                None => break None,
                Some(work) => self.handle(work).await,
            };
            if let Err(fault) = done {
                // The driver may have stopped already.
                let _ = self.shared.commands.send(DriverMessage::Fail(fault.clone()));
                break Some(fault);
            }
        };
        drop(work);
        if let Err(fault) = self.save_lost().await {
            tracing::error!(node = %self.shared.name(), %fault, "cannot save the lost entries");
        }
        self.shared.state.change(|state| state.failure = failure);
    }

    async fn handle(&mut self, work: ApplyMessage) -> Result<(), Fault> {
        // Sending a reply fails only if the caller was dropped.
        match work {
            ApplyMessage::Apply(batch) => self.apply(*batch)?,
            ApplyMessage::Leadership(leadership) => {
                self.shared.term.store(leadership.term, Ordering::Release);
                self.shared.state.change(|state| state.leadership = leadership);
            }
            ApplyMessage::Ready => {
                self.shared.state.change(|state| state.is_ready = true);
                self.shared.wake_election.notify_one();
            }
            ApplyMessage::Snapshot(reply) => {
                let snapshot = self.snapshot().await;
                _ = reply.send(snapshot.map(|snapshot| (snapshot, self.latest.clone())));
            }
            ApplyMessage::Install(state, reply) => {
                let (snapshot, bookmark) = *state;
                self.install(snapshot, bookmark).await?;
                _ = reply.send(());
            }
            ApplyMessage::Stop(_) => {}
        }
        Ok(())
    }

    fn apply(&mut self, batch: ApplyBatch) -> Result<(), Fault> {
        let shared = &self.shared;
        if let (Some(dir), Some(at_entry)) = (&self.dir, &batch.at_entry) {
            dir.note_applied(at_entry.cursor.at)?;
        }
        if !batch.entries.is_empty() {
            self.applier.apply(&batch.entries)?;
            shared.applied_bytes.fetch_add(batch.bytes as u64, Ordering::Relaxed);
        }
        shared.applied.advance(Offset(batch.place));
        for (reply, index) in batch.replies {
            let _ = reply.send(Ok(index));
        }
        if let Some(at_entry) = batch.at_entry {
            self.latest.clone_from(&at_entry);
            self.next_restart.clone_from(&at_entry);
            self.restart = at_entry;
        }
        if let Some(latest) = batch.latest {
            // Without an entry there is no checkpoint to which a bookmark could belong.
            let has_left_window = latest.compare_from.place > self.next_restart.cursor.at.place;
            if has_left_window && latest.applied.is_some() && self.dir.is_some() {
                self.restart = std::mem::replace(&mut self.next_restart, latest.clone());
                shared.checkpoint_due.store(self.restart.compare_from.place, Ordering::Release);
            }
            self.latest = latest;
        }
        if shared.backlog.fetch_sub(batch.bytes, Ordering::AcqRel) >= BACKLOG_BYTES_MAX {
            let _ = shared.commands.send(DriverMessage::Wake);
        }
        Ok(())
    }

    /// The bookmark is durable before the checkpoint begins.
    async fn snapshot(&mut self) -> Result<PendingSnapshot, Fault> {
        let Some(dir) = &self.dir else { return self.applier.snapshot() };
        dir.save_bookmark(&self.restart).await?;
        let shared = Arc::clone(&self.shared);
        let place = self.restart.compare_from.place;
        let checkpoint = self.applier.snapshot()?;
        Ok(PendingSnapshot::new(checkpoint.upto(), async move {
            let written = checkpoint.build().await?;
            shared.checkpointed.fetch_max(place, Ordering::AcqRel);
            Ok(written.data)
        }))
    }

    async fn install(&mut self, snapshot: LogSnapshot, bookmark: Bookmark) -> Result<(), Fault> {
        if let Some(dir) = &self.dir {
            // The tape can no longer confirm the views that came with the former state. The members have others.
            let is_state_unused = self.shared.view().is_state_unused;
            if is_state_unused {
                dir.remove_restored_views().await?;
            }
            dir.save_bookmark(&bookmark).await?;
        }
        self.applier.install(snapshot).await?;
        self.shared.checkpointed.fetch_max(bookmark.compare_from.place, Ordering::AcqRel);
        self.restart = bookmark.clone();
        self.next_restart = bookmark.clone();
        self.latest = bookmark;
        Ok(())
    }

    /// Stores the entries that the store has lost, and a checkpoint that contains them.
    async fn save_lost(&mut self) -> Result<(), Fault> {
        let (Some(dir), Some(loss)) = (&self.dir, self.shared.lost.get()) else { return Ok(()) };
        if loss.entries.is_empty() && loss.unlisted_from.is_none() {
            return Ok(());
        }
        dir.save_lost_entries(loss).await?;
        if loss.entries.is_empty() {
            return Ok(());
        }
        self.snapshot().await?.build().await.map(drop)
    }
}

impl Drop for ApplyThread {
    /// Releases all waiters, also after a panic of the applier.
    fn drop(&mut self) {
        let stopped = faults::unavailable("the apply thread has ended");
        let is_expected = self.shared.view().has_stopped;
        let _ = self.shared.commands.send(DriverMessage::Fail(stopped.clone()));
        self.shared.state.change(|state| {
            if !is_expected {
                state.failure.get_or_insert(stopped);
            }
            if state.leadership.role == Role::Leader {
                state.leadership.role = Role::Follower;
                state.leadership.leader = None;
            }
            state.has_ended = true;
        });
        self.shared.applied.close();
    }
}
