use std::io;
use std::sync::Arc;

use catga_host::Host;
use catga_journal::{Applier, LogSnapshot, PendingSnapshot};
use futures_util::{Stream, StreamExt};
use openraft::alias::SnapshotMetaOf;
use openraft::storage::{EntryResponder, RaftStateMachine};
use openraft::{EntryPayload, RaftSnapshotBuilder, SnapshotMeta};
use parking_lot::Mutex;

use crate::raft::apply::ApplierThread;
use crate::raft::batch::{ApplyBatch, log_index};
use crate::{LogId, Membership, Snapshot, SnapshotStore, TypeConfig};

/// A handle to openraft on one node.
pub type Raft = openraft::Raft<TypeConfig, StateMachine>;

/// openraft's state machine over an [`Applier`].
///
/// The applier gets the application's entries only. The last applied log id and the membership are
/// kept here and in the snapshots; a restart recovers them from the last snapshot and the log.
pub struct StateMachine {
    applier: ApplierThread,
    snapshots: Arc<dyn SnapshotStore>,
    applied: Option<LogId>,
    membership: Membership,
    batch: ApplyBatch,
}

impl StateMachine {
    /// Delivers entries to `applier` on a thread of its own, and keeps snapshots in `snapshots`.
    pub fn new(
        host: &Arc<dyn Host>,
        applier: Box<dyn Applier>,
        snapshots: Arc<dyn SnapshotStore>,
    ) -> Self {
        Self {
            applier: ApplierThread::start(host, applier),
            snapshots,
            applied: None,
            membership: Membership::default(),
            batch: ApplyBatch::default(),
        }
    }

    async fn apply_batch(&mut self) -> io::Result<()> {
        self.applier.apply(std::mem::take(&mut self.batch)).await
    }

    /// Captures the current state for a snapshot.
    async fn capture(&mut self) -> SnapshotBuilder {
        let meta =
            SnapshotMeta { last_log_id: self.applied, last_membership: self.membership.clone() };
        let pending = self.applier.snapshot().await;
        SnapshotBuilder {
            pending: Mutex::new(Some((meta, pending))),
            store: Arc::clone(&self.snapshots),
        }
    }
}

impl RaftStateMachine<TypeConfig> for StateMachine {
    type SnapshotData = LogSnapshot;
    type SnapshotBuilder = SnapshotBuilder;

    async fn applied_state(&mut self) -> Result<(Option<LogId>, Membership), io::Error> {
        Ok((self.applied, self.membership.clone()))
    }

    async fn apply<S>(&mut self, mut entries: S) -> Result<(), io::Error>
    where
        S: Stream<Item = Result<EntryResponder<TypeConfig>, io::Error>> + Unpin + Send,
    {
        while let Some(next) = entries.next().await {
            let (entry, answer) = next?;
            match entry.payload {
                EntryPayload::Blank => {}
                EntryPayload::Normal(bytes) => self.batch.push(&entry.log_id, bytes.0),
                EntryPayload::Membership(members) => {
                    self.membership = Membership::new(Some(entry.log_id), members);
                }
            }
            if let Some(answer) = answer {
                self.batch.answer(answer);
            }
            self.applied = Some(entry.log_id);
            if self.batch.is_full() {
                self.apply_batch().await?;
            }
        }
        if self.batch.is_empty() { Ok(()) } else { self.apply_batch().await }
    }

    async fn try_create_snapshot_builder(&mut self, force: bool) -> Option<SnapshotBuilder> {
        // While the log is replayed at startup the applier is ahead, and a snapshot would hold more
        // than its log id says. That is safe, since such entries are not applied again, but
        // useless.
        let applied = self.applier.applied().await.ok().flatten();
        let ahead = applied > self.applied.as_ref().map(log_index);
        if force || !ahead { Some(self.capture().await) } else { None }
    }

    async fn get_snapshot_builder(&mut self) -> SnapshotBuilder {
        self.capture().await
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMetaOf<TypeConfig>,
        snapshot: LogSnapshot,
    ) -> Result<(), io::Error> {
        // The log below the snapshot is purged once this returns. The applier installs before the snapshot is saved:
        // the snapshot may only refer to the applier's own state, which must therefore be durable first.
        self.applier.install(snapshot.clone()).await?;
        let stored = self.snapshots.load().await?;
        if stored.is_none_or(|stored| stored.meta.last_log_id < meta.last_log_id) {
            let meta = meta.clone();
            self.snapshots.save(Snapshot { meta, snapshot }).await?;
        }
        self.applied = meta.last_log_id;
        self.membership = meta.last_membership.clone();
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> Result<Option<Snapshot>, io::Error> {
        self.snapshots.load().await
    }
}

catga_host::debug_fields!(StateMachine { applied, .. });

/// The metadata of a snapshot, and its captured state.
type PendingBuild = (SnapshotMetaOf<TypeConfig>, io::Result<PendingSnapshot>);

/// Builds a snapshot of a captured state, while the state machine continues.
pub struct SnapshotBuilder {
    /// Taken by the build. Never locked: openraft requires a `Sync` builder.
    pending: Mutex<Option<PendingBuild>>,
    store: Arc<dyn SnapshotStore>,
}

impl RaftSnapshotBuilder<TypeConfig> for SnapshotBuilder {
    type SnapshotData = LogSnapshot;

    async fn build_snapshot(&mut self) -> Result<Snapshot, io::Error> {
        let built = || io::Error::other("this snapshot was already built");
        let pending = self.pending.get_mut();
        let (meta, pending) = pending.take().ok_or_else(built)?;
        let snapshot = pending?.build().await.map_err(io::Error::other)?;
        let snapshot = Snapshot { meta, snapshot };
        self.store.save(snapshot.clone()).await?;
        Ok(snapshot)
    }
}

catga_host::debug_fields!(SnapshotBuilder { .. });
