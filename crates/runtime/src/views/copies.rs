//! Owns the copies of views that need forgotten events: such a view is the only trace of what it has folded.
//!
//! In go the files of this node's projections and tables, and what retention is about to forget. Out come files for
//! backups and for other members. At a start, [`Recovery`] takes such files in.

mod need;
mod recovery;
mod source;
mod transfer;

use std::sync::Arc;

use bytes::Bytes;
use catga_core::{Offset, StreamName};
use catga_host::BoxFuture;
use catga_journal::ErasedPeople;
use catga_journal::failpoints::Failpoint;
use tokio::sync::{RwLock, RwLockWriteGuard};

pub(crate) use self::recovery::Recovery;
use self::source::Source;
pub(crate) use self::transfer::QUESTION;
use super::stored_view::StoredView;
use crate::base::context::NodeContext;
use crate::{Backup, BackupError, Backups, Unanswered};

/// The copies of the views of one node.
pub(crate) struct ViewCopies {
    node: Arc<NodeContext>,
    sources: Vec<Arc<Source>>,
    /// Backups share it, and retention excludes them. It is fair, so backups without a pause do not stop forgetting.
    turns: Arc<RwLock<()>>,
}

/// The time between two backups in which retention checks the progress of the views.
pub(crate) struct RetentionTurn<'a> {
    sources: &'a [Arc<Source>],
    _lock: Option<RwLockWriteGuard<'a, ()>>,
}

/// The copy of a view for which forgetting waits.
pub(crate) struct CopyHold {
    /// A restore folds the events after this offset into the copy.
    pub(crate) after: Offset,
    /// Such as "table `sales`".
    pub(crate) view: String,
}

impl ViewCopies {
    pub(crate) fn new(node: Arc<NodeContext>, mut views: Vec<Arc<dyn StoredView>>) -> Arc<Self> {
        views.retain(|view| view.provenance().needs_forgotten);
        let sources = views.into_iter().map(|view| Source::new(node.clone(), view)).collect();
        Arc::new(Self { node, sources, turns: Arc::default() })
    }

    /// Backs up the journal up to `head` at least, with each view that a rebuild would leave incomplete.
    ///
    /// A view that cannot be copied does not fail the backup, since the journal has the acknowledged commands.
    pub(crate) fn back_up(
        self: Arc<Self>,
        mut into: Backups,
        mut head: Offset,
    ) -> BoxFuture<'static, Result<Backup, BackupError>> {
        Box::pin(async move {
            let _turn = self.turns.clone().read_owned().await;
            let mut lacking = Vec::new();
            for source in &self.sources {
                if !source.is_irreplaceable().await {
                    continue;
                }
                let provenance = source.view.provenance();
                let names = source.file_names();
                let mut is_complete = !names.is_empty() && provenance.lacks.get().is_none();
                if !names.is_empty() {
                    match source.copy_for_backup().await {
                        Some(copy) => {
                            for (name, file) in names.iter().zip(&copy.files) {
                                into = into.attach(name.clone(), file.clone());
                            }
                            head = head.max(self.node.journal.applied().get());
                            if !is_complete {
                                into = into.keeping_complete(provenance.to_string());
                            }
                        }
                        // An older backup may be the last one that has the view.
                        None => (into, is_complete) = (into.keep(usize::MAX), false),
                    }
                }
                if !is_complete {
                    lacking.push(provenance.to_string());
                }
            }
            if Failpoint::BucketWithoutErasures.is_active() && into.objects().is_some() {
                into = into.with_erased(ErasedPeople::default());
            }
            let backup = self.node.journal.backup(into.lacking(lacking), head);
            // A backup must not keep a dropped node open.
            drop(self);
            backup.await
        })
    }

    /// Notes that the events of `stream` before `offset` are due to be forgotten.
    pub(crate) fn note_due(&self, stream: &StreamName, offset: Offset) {
        self.sources.iter().for_each(|source| source.note_due(stream, offset));
    }

    /// Waits for the running backups, if a view has due events that it has not released.
    pub(crate) async fn retention_turn(&self) -> RetentionTurn<'_> {
        let mut lock = None;
        if let Some(pause) = self.sources.iter().filter_map(|it| it.pause_before_release()).max() {
            if !pause.is_zero() {
                self.node.host.sleep(pause).await;
            }
            lock = Some(self.turns.write().await);
        }
        RetentionTurn { sources: &self.sources, _lock: lock }
    }

    /// Answers a member's [`QUESTION`].
    pub(crate) fn answer(&self, body: Bytes) -> BoxFuture<'_, Result<Bytes, Unanswered>> {
        Box::pin(transfer::answer(&self.node, &self.sources, body))
    }

    /// Frees the space of copies that are no longer used.
    pub(crate) fn drop_unused(&self) {
        self.sources.iter().for_each(|source| source.drop_unused());
    }
}

impl RetentionTurn<'_> {
    /// The oldest copy that backups share and that the due events would outdate.
    pub(crate) fn hold(&self) -> Option<CopyHold> {
        let holds = self.sources.iter().filter_map(|source| {
            let after = source.held_after()?;
            Some(CopyHold { after, view: source.view.provenance().to_string() })
        });
        holds.min_by_key(|hold| hold.after)
    }

    /// Notes that this node lets the due events up to `upto` be forgotten, which can then happen at any time.
    pub(crate) fn release(self, upto: Offset) {
        self.sources.iter().for_each(|source| source.release(upto));
    }
}
