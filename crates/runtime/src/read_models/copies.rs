//! Copies the files of views that can no longer be rebuilt, into backups and to other members.
//!
//! Once retention has forgotten events, a view is the only trace of them. For example, the table `sales` still has the
//! rows of orders whose events are gone. A restored node or a new member cannot fold those rows, so it needs a *copy*:
//! the files of the view as they were at some offset. The node then folds only the events after that offset.
//!
//! A copy is therefore usable only while the journal keeps all later events, so copies must be coordinated with
//! retention:
//! - An event is *due* when retention wants to forget it.
//! - An event is *released* once this node has agreed to forget it. It may then be forgotten at any time.
//! - A copy is *outdated* once an event after the copy's offset is released.
//!
//! This file connects the copies of all views to backups, to retention and to the requests of other members.
//! - [`source`] makes and keeps the copies of one view on a running node.
//! - [`transfer`] is the protocol by which one member downloads a copy from another.
//! - [`recovery`] installs copies while a node starts.
//! - [`need`] decides whether a starting node needs a copy of a view, and which copy is good enough.

mod need;
mod recovery;
mod source;
mod transfer;

use std::sync::Arc;

use bytes::Bytes;
use catga_host::BoxFuture;
use catga_journal::ErasedPeople;
use catga_journal::failpoints::Failpoint;
use catga_vocabulary::{Offset, StreamName};
use tokio::sync::{RwLock, RwLockWriteGuard};

pub(crate) use self::recovery::Recovery;
use self::source::CopySource;
pub(crate) use self::transfer::QUESTION;
use super::stored_view::StoredView;
use crate::base::context::NodeContext;
use crate::{Backup, BackupError, Backups, Unanswered};

/// The copies of the views of one node.
pub(crate) struct ViewCopies {
    node: Arc<NodeContext>,
    /// One source for each view, except those that declare `needs_forgotten = false`.
    sources: Vec<Arc<CopySource>>,
    /// Keeps retention from outdating a copy while a backup uses it. Each backup holds this lock for reading, and
    /// retention for writing. The lock is fair, so retention gets its turn even if backups run back to back.
    turns: Arc<RwLock<()>>,
}

/// Retention's turn between two backups. During its turn, retention checks up to which offset the views are stored, and
/// releases the due events up to that offset.
pub(crate) struct RetentionTurn<'a> {
    sources: &'a [Arc<CopySource>],
    /// Keeps backups out. `None` if no view has due events to release, since no copy can become outdated then.
    _lock: Option<RwLockWriteGuard<'a, ()>>,
}

/// Asks retention to keep some events for now, so that successive backups can go on reusing one copy of a view.
pub(crate) struct CopyPin {
    /// The events after this offset must be kept, since a restore folds them into the copy.
    pub(crate) after: Offset,
    /// The view as messages name it, such as "table `sales`".
    pub(crate) view: String,
}

impl ViewCopies {
    pub(crate) fn new(node: Arc<NodeContext>, mut views: Vec<Arc<dyn StoredView>>) -> Arc<Self> {
        // Skip the views that declare `needs_forgotten = false`: they can always be rebuilt from the remaining events.
        views.retain(|view| view.provenance().needs_forgotten);
        let sources = views.into_iter().map(|view| CopySource::new(node.clone(), view)).collect();
        Arc::new(Self { node, sources, turns: Arc::default() })
    }

    /// Backs up the journal at least up to `head`, together with each view that a rebuild would leave incomplete.
    ///
    /// If a view cannot be copied, the backup still succeeds, since the journal has all acknowledged commands. The view
    /// is then listed in the backup's `lacking`.
    pub(crate) fn back_up(
        self: Arc<Self>,
        mut backups: Backups,
        mut head: Offset,
    ) -> BoxFuture<'static, Result<Backup, BackupError>> {
        Box::pin(async move {
            let _turn = self.turns.clone().read_owned().await;
            let mut lacking_views = Vec::new();
            for source in &self.sources {
                if !source.is_irreplaceable().await {
                    continue;
                }
                let provenance = source.view.provenance();
                let file_names = source.file_names();
                if file_names.is_empty() {
                    // The view has no files to copy, like a projection without checkpoints.
                    lacking_views.push(provenance.to_string());
                    continue;
                }

                let is_complete = provenance.lacks.get().is_none();
                let Some(copy) = source.copy_for_backup().await else {
                    // Remove no older backup this time, since one of them may be the last that has the view.
                    backups = backups.keep(usize::MAX);
                    lacking_views.push(provenance.to_string());
                    continue;
                };
                for (name, file) in file_names.iter().zip(&copy.files) {
                    backups = backups.attach(name.clone(), file.clone());
                }
                // Extend the backup to everything applied so far. The copy may include effects beyond `head`, and a
                // restore rejects a copy that is ahead of the restored journal.
                head = head.max(self.node.journal.applied().get());
                if !is_complete {
                    // The view already lacks events on this node. When older backups are removed, spare the newest one
                    // in which the view is complete.
                    backups = backups.keeping_complete(provenance.to_string());
                    lacking_views.push(provenance.to_string());
                }
            }

            if Failpoint::BucketWithoutErasures.is_active() && backups.objects().is_some() {
                backups = backups.with_erased(ErasedPeople::default());
            }
            let backup = self.node.journal.backup(backups.lacking(lacking_views), head);
            // Drop `self` before the long wait. It holds a reference to the node, and a running backup must not keep
            // the node open after the program has dropped it.
            drop(self);
            backup.await
        })
    }

    /// Notes that the events of `stream` before `offset` are due to be forgotten.
    pub(crate) fn note_due(&self, stream: &StreamName, offset: Offset) {
        for source in &self.sources {
            source.note_due(stream, offset);
        }
    }

    /// Begins retention's turn. If a view has due events that are not released yet, this waits for two things. First, a
    /// new copy is protected from being outdated for a while, and that time must pass. Then the running backups must
    /// end.
    pub(crate) async fn retention_turn(&self) -> RetentionTurn<'_> {
        let pauses = self.sources.iter().filter_map(|source| source.pause_before_release());
        let Some(pause) = pauses.max() else {
            return RetentionTurn { sources: &self.sources, _lock: None };
        };

        // The pause comes before the lock, so that backups can run meanwhile.
        if !pause.is_zero() {
            self.node.host.sleep(pause).await;
        }
        let lock = self.turns.write().await;
        RetentionTurn { sources: &self.sources, _lock: Some(lock) }
    }

    /// Answers a [`QUESTION`] of a member that wants to download a view.
    pub(crate) fn answer(&self, body: Bytes) -> BoxFuture<'_, Result<Bytes, Unanswered>> {
        Box::pin(transfer::answer(&self.node, &self.sources, body))
    }

    /// Frees the disk space of copies that are no longer used.
    pub(crate) fn drop_unused(&self) {
        for source in &self.sources {
            source.drop_unused();
        }
    }
}

impl RetentionTurn<'_> {
    /// Looks for copies that backups are reusing, and that releasing the due events would outdate. Returns the pin for
    /// the copy with the lowest offset, or `None` if there is no such copy.
    pub(crate) fn pin(&self) -> Option<CopyPin> {
        let pins = self.sources.iter().filter_map(|source| {
            let after = source.pinned_after()?;
            Some(CopyPin { after, view: source.view.provenance().to_string() })
        });
        pins.min_by_key(|pin| pin.after)
    }

    /// Releases the due events up to `upto`, and ends the turn. From now on they may be forgotten at any time.
    pub(crate) fn release(self, upto: Offset) {
        for source in self.sources {
            source.release(upto);
        }
    }
}
