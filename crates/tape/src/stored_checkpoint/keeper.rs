//! The leader's part: reads a new checkpoint back, and then removes the records and the checkpoints that it replaces.
//!
//! The leader takes these steps:
//!
//! 1. It adds a checkpoint, with the views that need forgotten events.
//! 2. It reads that back, and checks that the tape continues its bookmark. Otherwise it removes its manifest. A process
//!    relies only on a checkpoint that it has read back itself.
//! 3. It cuts below the bookmark, and below the windows of the members. A member that has been silent for an hour keeps
//!    no window. A member without `journal.checkpoint_in_database` prevents the cut.
//! 4. It removes the older manifests, and then the pieces that no manifest lists. That waits while a member starts.
//!
//! The store runs steps 3 and 4 on condition that the manifest still exists, since a failover or a restore may have
//! removed it. A former leader may add a checkpoint with an earlier bookmark. Its step 4 spares the later one, for
//! which the tape may be cut.
//!
//! The tape needs a new checkpoint in two cases:
//! - The last one has left the window, and the tape has grown by as much as that one wrote. So the tape keeps about one
//!   window, and checkpoints write no more than the log.
//! - The tape lacks its beginning, and continues no checkpoint. So a dump is whole again after a restore, or after
//!   `journal.cut_log`.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use catga_host::BoxFuture;
use catga_journal::{Backup, Backups};
use catga_vocabulary::Fault;
use parking_lot::Mutex;

use super::{Checkpoint, Checkpoints, store_error};
use crate::peers::wire::PeerPhase;
use crate::shared::TapeShared;
use crate::tasks::on_thread;
use crate::{Ends, StoreError, faults};

/// How long the tape keeps the window of a silent member, so that a restart or a partition needs no checkpoint. It is
/// limited, since the name of a crashed container may never return.
const ABSENCE_MAX: Duration = Duration::from_hours(1);

/// A starting member that has been silent for this long loads no checkpoint any more.
const LOADER_SILENCE_MAX: Duration = Duration::from_secs(10);

/// Maintains the checkpoint in the store, and cuts the tape behind it.
///
/// It adds no checkpoint itself, since only the program knows its views. The leader calls [`maintain`](Self::maintain)
/// regularly. If a checkpoint is due, it backs its journal up into [`backups`](Self::backups), and passes the result to
/// [`accept`](Self::accept).
#[derive(Clone, Debug)]
pub struct CheckpointKeeper(Arc<Keeper>);

/// What [`CheckpointKeeper::maintain`] has found in the store.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct KeptCheckpoint {
    /// The newest checkpoint, if there is one.
    pub newest: Option<Backup>,
    /// True if this process has accepted that one.
    pub is_accepted: bool,
    /// True if the tape needs a new checkpoint.
    pub is_due: bool,
}

#[derive(Debug)]
struct Keeper {
    shared: Arc<TapeShared>,
    checkpoints: Checkpoints,
    /// The newest checkpoint, if this process has read it back. Never locked across an await.
    accepted: Mutex<Option<Checkpoint>>,
    /// True once the objects are removed that the accepted checkpoint replaces.
    is_tidy: AtomicBool,
    has_table: AtomicBool,
}

impl CheckpointKeeper {
    /// None unless the options ask for a checkpoint in the store.
    pub(crate) fn of(shared: &Arc<TapeShared>) -> Option<Self> {
        if !shared.options.keeps_checkpoint_in_store {
            return None;
        }
        Some(Self(Arc::new(Keeper {
            shared: Arc::clone(shared),
            checkpoints: Checkpoints::of(shared)?,
            accepted: Mutex::new(None),
            is_tidy: AtomicBool::new(false),
            has_table: AtomicBool::new(false),
        })))
    }

    /// Where a new checkpoint goes.
    pub fn backups(&self) -> Backups {
        self.0.checkpoints.backups.clone()
    }

    /// Looks at the store. If the accepted checkpoint is still the newest, removes what it replaces, as far as the
    /// members allow.
    ///
    /// # Errors
    /// When the store cannot be reached, or refuses a change.
    ///
    /// # Cancel safety
    /// The next call continues the removal.
    pub fn maintain(&self) -> BoxFuture<'static, Result<KeptCheckpoint, Fault>> {
        let keeper = Arc::clone(&self.0);
        let work = async move { keeper.maintain().await.map_err(Fault::from) };
        on_thread(&*self.0.shared.host, "stored-checkpoint", work)
    }

    /// Reads the new checkpoint `backup` back, so that the tape may be cut behind it.
    ///
    /// # Errors
    /// When it cannot be read, or the tape does not continue it. [Discard](Self::discard) it then.
    ///
    /// # Cancel safety
    /// It may not be accepted.
    pub fn accept(&self, backup: &Backup) -> BoxFuture<'static, Result<(), Fault>> {
        let keeper = Arc::clone(&self.0);
        let number = backup.number;
        let work = async move { keeper.accept(number).await };
        on_thread(&*self.0.shared.host, "stored-checkpoint", work)
    }

    /// Removes the manifest of `backup`, which was not accepted, so that no node prefers it to the checkpoint before
    /// it. Its pieces stay until a checkpoint is accepted, since a new leader may be sharing them.
    ///
    /// # Errors
    /// When the store cannot be reached. The next accepted checkpoint removes it then.
    ///
    /// # Cancel safety
    /// It may be removed.
    pub fn discard(&self, backup: &Backup) -> BoxFuture<'static, Result<(), Fault>> {
        let table = Arc::clone(&self.0.checkpoints.table);
        let manifest = Backups::manifest_name(backup.number);
        Box::pin(async move {
            table.delete(&manifest).await.map_err(|error| faults::unavailable(error.to_string()))
        })
    }
}

impl Keeper {
    /// Blocks.
    async fn maintain(&self) -> Result<KeptCheckpoint, StoreError> {
        let Checkpoints { backups, files, .. } = &self.checkpoints;
        // At once, so that a missing right shows on the first day, and each later dump has the table.
        if !self.has_table.load(Ordering::Acquire) {
            backups.prepare(files).await.map_err(store_error)?;
            self.has_table.store(true, Ordering::Release);
        }
        let all = self.checkpoints.list()?;
        let ends = self.shared.tape().ends().await?;
        let newest = all.first();
        let accepted = {
            let mut accepted = self.accepted.lock();
            // Another leader has added one, or a failover or a restore has removed this one.
            accepted.take_if(|accepted| newest != Some(&*accepted));
            accepted.clone()
        };
        if let Some(accepted) = &accepted {
            self.cut(accepted, ends).await;
            if !self.is_tidy.load(Ordering::Acquire) && !self.may_member_load() {
                self.remove_replaced(accepted, &all).await?;
                self.is_tidy.store(true, Ordering::Release);
            }
        }
        Ok(KeptCheckpoint {
            newest: newest.map(|newest| newest.backup.clone()),
            is_accepted: accepted.is_some(),
            is_due: self.is_due(newest, ends),
        })
    }

    fn is_due(&self, newest: Option<&Checkpoint>, ends: Ends) -> bool {
        let before_window = self.shared.checkpointed.load(Ordering::Acquire);
        let Some(newest) = newest else {
            let lacks_beginning = ends.first > 1 || self.shared.genesis().origin.is_some();
            return lacks_beginning || before_window > 0;
        };
        // After a checkpoint that has written 1 GiB, the next one waits for 1 GiB of records.
        let window_bytes = self.shared.options.retained_bytes.max(1) as u64;
        let window_places = newest.place() - newest.bookmark.compare_from.place;
        let pause = (newest.backup.new_bytes / window_bytes).saturating_mul(window_places);
        !newest.is_within(ends) || before_window > newest.place().saturating_add(pause)
    }

    /// Blocks.
    async fn accept(&self, number: u64) -> Result<(), Fault> {
        let Checkpoints { backups, files, .. } = &self.checkpoints;
        // After a failure, the next attempt reads every piece.
        let former = self.accepted.lock().take();
        let known_upto = former.map_or(0, |former| former.backup.number);
        backups.read_back(files, number, known_upto).await.map_err(store_error)?;
        let all = self.checkpoints.list()?;
        let Some(new) = all.into_iter().find(|found| found.backup.number == number) else {
            return Err(faults::unavailable("the new checkpoint in the database has no bookmark"));
        };
        if !new.is_continued(&self.shared).await? {
            let why = "the log does not continue the new checkpoint in the database";
            return Err(faults::unavailable(why));
        }
        if self.place_of_members().is_none() {
            tracing::warn!(
                node = %self.shared.name(),
                "the log is not cut until all members have `journal.checkpoint_in_database`; remove those that \
                 will not return"
            );
        }
        self.is_tidy.store(false, Ordering::Release);
        *self.accepted.lock() = Some(new);
        Ok(())
    }

    /// The last place that no member needs; none while a member lacks the option.
    fn place_of_members(&self) -> Option<u64> {
        let mut place = self.shared.checkpointed.load(Ordering::Acquire);
        let now = self.shared.host.now();
        let members = self.shared.members.lock();
        for (status, silence) in members.last_statuses(now) {
            let allowed = status.stored_cut_place?;
            if silence < ABSENCE_MAX {
                place = place.min(allowed);
            }
        }
        Some(place)
    }

    /// True while a member starts, which may be loading the former checkpoint.
    fn may_member_load(&self) -> bool {
        let now = self.shared.host.now();
        let members = self.shared.members.lock();
        let mut statuses = members.last_statuses(now);
        statuses.any(|(status, silence)| {
            status.phase() == PeerPhase::Starting && silence < LOADER_SILENCE_MAX
        })
    }

    /// The next call repeats a failed cut. A vacuum may hold its lock for minutes, which is no outage.
    async fn cut(&self, accepted: &Checkpoint, ends: Ends) {
        let Some(of_members) = self.place_of_members() else { return };
        // The record at the bookmark stays, so that a starting node can compare it.
        let below = accepted.place().min(of_members.saturating_add(1));
        // A tape that is too short is being repaired.
        if below <= ends.first || !accepted.is_within(ends) {
            return;
        }
        let node = self.shared.name();
        let manifest = Backups::manifest_name(accepted.backup.number);
        match self.checkpoints.table.cut(below, &manifest).await {
            Ok(()) => tracing::debug!(%node, below, "cut the log behind its checkpoint"),
            Err(error) => tracing::warn!(%node, below, %error, "cannot cut the log; retrying"),
        }
    }

    /// Removes the manifests before `accepted`, and then the pieces that no manifest lists. Blocks.
    async fn remove_replaced(
        &self,
        accepted: &Checkpoint,
        all: &[Checkpoint],
    ) -> Result<(), StoreError> {
        let Checkpoints { table, backups, files } = &self.checkpoints;
        let number = accepted.backup.number;
        let mut manifests = backups.manifests_before(files, number).map_err(store_error)?;
        for other in all {
            // This node has stalled, and its successor may cut the tape up to that later place.
            if other.place() > accepted.place() && other.is_continued(&self.shared).await? {
                let spared = Backups::manifest_name(other.backup.number);
                manifests.retain(|manifest| *manifest != spared);
            }
        }
        let kept = Backups::manifest_name(number);
        table.remove(&manifests, &kept).await?;
        let pieces = backups.unlisted_pieces(files, number).map_err(store_error)?;
        table.remove(&pieces, &kept).await
    }
}
