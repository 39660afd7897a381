//! The third stage of the start: loads the stored state of this node's tables, projections and subscribers, so that
//! each continues where it has stopped.

use std::sync::Arc;

use catga_host::Task;
use catga_vocabulary::Offset;

use super::restore::Restored;
use super::standing_down::without_leading;
use super::{Starting, journal_fault};
use crate::command::Commands;
use crate::command::streams::snapshots::Snapshots;
use crate::maintenance::retention::withdraw_report;
use crate::node::scheduling::Scheduling;
use crate::read_models::copies::Recovery;
use crate::read_models::known_views::check_new;
use crate::read_models::projections;
use crate::read_models::stored_view::StoredView;
use crate::read_models::tables::{Judgement, open_rebuild};
use crate::scheduler::downtime::LastReading;
use crate::{StartError, ViewStore};

/// What the launch needs from the earlier stages.
pub(super) struct Resumed {
    pub(super) commands: Arc<Commands>,
    /// False if this release is outdated: the journal has an event schema from a newer release that it cannot read.
    pub(super) is_current: bool,
    /// The offset after which a new subscriber begins.
    pub(super) now: Offset,
    /// The journal time and the wall time as last recorded before this process started. The scheduler compares them
    /// with the current clocks to find out how long no node was running.
    pub(super) last_reading: Option<LastReading>,
    pub(super) stored_views: Vec<Arc<dyn StoredView>>,
    /// The task that hashes the executable. The hash tells whether this build has written an aggregate's snapshot.
    pub(super) hashing: Option<Task>,
}

impl Starting {
    pub(super) async fn resume(
        &mut self,
        commands: Arc<Commands>,
        restored: Restored,
    ) -> Result<Resumed, StartError> {
        let Restored { recovery, before_erasures } = restored;
        let announcement = self.parts.is_balanced.then(|| self.assembly.announcement());
        let subscriptions = &self.assembly.subscriptions;
        let check =
            subscriptions.check_release(&commands, announcement, self.parts.cursors.as_ref());
        let checked = Box::pin(check).await?;

        // Read the last recorded clock times before any handler runs, since each effect that sets a timer overwrites
        // them.
        let last_reading = Box::pin(LastReading::read(&commands.node, &Scheduling::queues())).await;
        let is_current = commands.releases.outdated().is_none();
        // Delete this node's report of how far it has read the journal. Without that report, retention forgets no
        // further events. Do so before any view is loaded, since a view may have to be rebuilt from the first event.
        Box::pin(withdraw_report(&commands)).await;

        let mut hashing = None;
        // An outdated release leaves the stored views as they are, for the newer one.
        if is_current {
            hashing = self.resume_views(&commands, &recovery).await?;
        }

        // After a restore, this start may have erased people again. Let new subscribers begin before those erasures: a
        // subscriber may need them to delete personal data that it has copied out of the journal.
        let journal = &self.parts.journal;
        let now = before_erasures.unwrap_or_else(|| journal.applied().get());
        if let Some(cursors) = self.parts.cursors.take() {
            let subscriptions = &mut self.assembly.subscriptions;
            let resumed = subscriptions.resume_cursors(&self.host, &cursors, journal, now).await;
            resumed.map_err(journal_fault)?;
        }

        // This comes after all checks, so that no subscriber waits for a release whose start was refused.
        let adoption = self.assembly.subscriptions.adopt_release(&commands, checked);
        self.tasks.extend(Box::pin(adoption).await.map_err(journal_fault)?);

        let stored_views = recovery.into_views();
        Ok(Resumed { commands, is_current, now, last_reading, stored_views, hashing })
    }

    /// Loads the tables and the projections. Returns the task that hashes the executable, if snapshots need the hash.
    async fn resume_views(
        &mut self,
        commands: &Arc<Commands>,
        recovery: &Recovery,
    ) -> Result<Option<Task>, StartError> {
        let host = &commands.node.host;
        let journal = &commands.node.journal;
        let tables = &mut self.assembly.table_projectors;

        // Download the view copies that this node needs from other members. This comes first, since a copy replaces the
        // files that the next steps read.
        let peers = commands.node.peers.as_deref();
        let fetched = without_leading(recovery.fetch(tables), &**host, &self.name, peers).await;
        fetched.map_err(StartError::new)?;

        let store = self.parts.views.take();
        let judgements = Box::pin(self.judge_views(commands, store.as_ref())).await?;
        Box::pin(self.resume_tables(commands, judgements)).await?;
        let Some(store) = store else { return Ok(None) };
        projections::store_proofs(&self.assembly.wiring.projectors, host).await;
        Box::pin(self.assembly.wiring.indexers.store_in(&store.index_files())).await;

        // Use no aggregate snapshots if the host cannot identify the build, since a snapshot is valid only for the
        // build that has written it.
        if host.build_id().is_none() {
            return Ok(None);
        }
        let files = store.snapshot_files();
        let snapshots = Arc::new(Snapshots::new(files, host.clone(), journal.clone()));
        let hashing = snapshots.prepare();
        let _ = commands.streams.snapshots.set(snapshots);
        Ok(hashing)
    }

    /// Restores the projections, and decides for each table whether it is rebuilt. It changes no stored view, so that
    /// the former release still has them all after a refusal.
    async fn judge_views(
        &mut self,
        commands: &Arc<Commands>,
        store: Option<&ViewStore>,
    ) -> Result<Vec<Judgement>, StartError> {
        let journal = &self.parts.journal;
        let projectors = &self.assembly.wiring.projectors;
        let mut faults = Vec::new();
        if let Some(store) = store {
            faults = projections::resume(projectors, &self.host, store, journal).await;
        }
        // A projection that has failed to resume would look like a new one.
        if faults.is_empty() {
            for projector in projectors {
                let stored = projector.folded.get();
                faults.extend(check_new(&**journal, &projector.provenance, stored).await.err());
            }
        }

        let node = &*commands.node;
        let mut judgements = Vec::new();
        for table in &mut self.assembly.table_projectors {
            let judging = table.judge(commands);
            match without_leading(judging, &*node.host, &node.name, node.peers.as_deref()).await {
                Ok(judgement) => judgements.push(judgement),
                Err(fault) => faults.push(fault),
            }
        }
        if faults.is_empty() { Ok(judgements) } else { Err(StartError::new(faults)) }
    }

    async fn resume_tables(
        &mut self,
        commands: &Commands,
        judgements: Vec<Judgement>,
    ) -> Result<(), StartError> {
        let Some(backend) = &self.assembly.wiring.table_backend else { return Ok(()) };
        let node = &*commands.node;
        let tables = std::mem::take(&mut self.assembly.table_projectors);
        for (mut table, judgement) in tables.into_iter().zip(judgements) {
            if judgement == Judgement::Rebuild {
                let opening = open_rebuild(table, backend, node, self.parts.data_dir.as_deref());
                let opened =
                    without_leading(opening, &*node.host, &node.name, node.peers.as_deref());
                table = opened.await.map_err(StartError::new)?;
            }
            if judgement != Judgement::Stopped {
                table.resume(&*node.journal);
            }
            self.assembly.table_projectors.push(table);
        }
        Ok(())
    }
}
