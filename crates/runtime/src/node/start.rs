//! Starts a node on its open journal. The start is written as a fixed list of steps, since the order of the steps
//! protects data.
//!
//! | stage | what it does | after a failure |
//! |---|---|---|
//! | `compare_with_backups` | refuses a journal that does not continue its backups | the journal is closed |
//! | `open` | compares the release with the catalog, and opens the tables and this node's session | the journal is closed |
//! | `restore` | checks that this program may use the journal, and completes a restore | the journal is closed |
//! | `notice_losses` | holds the journal if its server or the database of an inbox has gone back | the journal is closed |
//! | `resume` | loads the stored views and cursors | the journal is closed |
//! | [`launch`] | runs the views and subscribers, joins the peers, and then runs the scheduled work | the node shuts down |
//!
//! [`assemble`] makes the `Node` at the beginning of the launch. [`standing_down`] keeps a node from leading while it
//! waits for its views. [`trial`] runs the stages before the launch on a copy of the data.

mod assemble;
mod launch;
mod standing_down;
pub(crate) mod trial;

use std::sync::Arc;

use catga_host::{BoxFuture, Deadlines, Host, Task};
use catga_telemetry::NodeTracer;
use catga_vocabulary::{Fault, NodeName, Offset};

use self::standing_down::without_leading;
use super::builder::assembly::Assembly;
use super::durability::Durability;
use super::scheduling::Scheduling;
use crate::applications::module_move::{check_not_handed_over, note_former_program};
use crate::applications::shards::identity;
use crate::base::context::NodeContext;
use crate::base::error_texts::ErrorTexts;
use crate::base::findings::FindingStore;
use crate::base::lifecycle::Lifecycle;
use crate::base::misses::Misses;
use crate::base::supervisor::Supervisor;
use crate::command::Commands;
use crate::command::forward::catch_up;
use crate::command::hold::server_check::ServerCheck;
use crate::command::releases::catalog::JournalCatalog;
use crate::command::streams::snapshots::Snapshots;
use crate::jobs::stage;
use crate::maintenance::backups::{BackupGate, BackupSchedule, Comparison};
use crate::maintenance::people::{check_root_keys, erase_again};
use crate::maintenance::retention::withdraw_report;
use crate::maintenance::upgrades::engine_upgrade::EngineUpgrade;
use crate::read_models::copies::Recovery;
use crate::read_models::known_views::check_new;
use crate::read_models::projections;
use crate::read_models::stored_view::StoredView;
use crate::read_models::tables::{self, Judgement, open_rebuild};
use crate::scheduler::downtime::LastReading;
use crate::{Limits, Node, Parts, Refusal, StartError, StartFault, ViewStore};

/// A valid configuration with its open journal.
pub(super) struct Starting {
    pub(super) name: NodeName,
    pub(super) host: Arc<dyn Host>,
    pub(super) limits: Limits,
    /// True if an operator has set `CATGA_HOLD_JOBS`.
    pub(super) is_in_safe_mode: bool,
    /// True if the program has settings, an inbox or an export, so that a journal in memory may be a mistake.
    pub(super) is_service: bool,
    pub(super) durability: Durability,
    /// True if the start is only tried, on a copy of the data and without peers. A trial must change nothing
    /// outside that copy, such as a database or the backups.
    pub(super) is_trial: bool,
    /// The salt for the ids of sagas, if the builder has chosen one.
    pub(super) saga_id_salt: Option<u64>,
    pub(super) backups: Option<BackupSchedule>,
    /// Set if the node has a directory for backups.
    pub(super) backup_gate: Option<Arc<BackupGate>>,
    /// The handlers, views and subscribers that the builder has collected.
    pub(super) assembly: Assembly,
    /// The journal, the stores and the peers that the backend has opened.
    pub(super) parts: Parts,
    /// The tasks that the start has spawned so far. The node takes them over.
    pub(super) tasks: Vec<Task>,
}

/// What the next stage, `resume`, needs from this one.
struct Restored {
    recovery: Recovery,
    /// The journal's offset just before this start erased people again; `None` if nobody had to be erased.
    before_erasures: Option<Offset>,
}

/// What the launch needs from the earlier stages.
struct Resumed {
    commands: Arc<Commands>,
    /// False if this release is outdated: the journal has an event schema from a newer release that it cannot read.
    is_current: bool,
    /// The offset after which a new subscriber begins.
    now: Offset,
    /// The journal time and the wall time as last recorded before this process started. The scheduler compares them
    /// with the current clocks to find out how long no node was running.
    last_reading: Option<LastReading>,
    stored_views: Vec<Arc<dyn StoredView>>,
    /// The task that hashes the executable. The hash tells whether this build has written an aggregate's snapshot.
    hashing: Option<Task>,
}

impl Starting {
    /// Runs all stages. The returned future and the future of `launch` are boxed, since both are large.
    pub(super) fn run(mut self) -> BoxFuture<'static, Result<Node, StartError>> {
        Box::pin(async move {
            match self.prepare().await {
                Ok(resumed) => Box::pin(self.launch(resumed)).await,
                Err(error) => {
                    self.abandon().await;
                    Err(error)
                }
            }
        })
    }

    /// The stages before the launch. No handler, subscriber or work item runs in them.
    async fn prepare(&mut self) -> Result<Resumed, StartError> {
        if let Some(server) = &self.parts.server {
            server.require(self.durability.required());
        }
        let journal = &*self.parts.journal;
        if !self.is_trial && (self.is_service || journal.guarantees().log != "memory") {
            self.durability.check(journal).map_err(|fault| StartError::new(vec![fault]))?;
        }
        let compared = Box::pin(self.compare_with_backups()).await?;
        let commands = self.open().await?;
        let restored = self.restore(&commands, compared).await?;
        if !self.is_trial {
            Box::pin(self.notice_losses(&commands)).await.map_err(journal_fault)?;
        }
        self.resume(commands, restored).await
    }

    /// Aborts the tasks and closes the journal after a failure before the launch. `Drop` cannot do this, since closing
    /// the journal must be awaited.
    async fn abandon(&mut self) {
        for task in &self.tasks {
            task.abort();
        }
        self.parts.journal.shutdown().await;
    }

    /// Fails if the journal does not continue its backups. This precedes all writes, also those to the tables.
    async fn compare_with_backups(&mut self) -> Result<Option<Comparison>, StartError> {
        // A trial, or a test in memory, has nothing to do with the BACKUP_DIR of its shell.
        let is_in_memory = self.parts.journal.guarantees().log == "memory";
        if self.is_trial || (is_in_memory && !self.is_service && self.backups.is_none()) {
            self.backup_gate = None;
        }
        let Some(gate) = &self.backup_gate else { return Ok(None) };
        gate.admit(self.parts.data_dir.as_deref(), self.limits.start_wait)
            .await
            .map_err(journal_fault)
    }

    /// Returns the node's [`Commands`], through which the later stages write to the journal. Opening the
    /// session also raises the engine version of a new or an old journal.
    async fn open(&mut self) -> Result<Arc<Commands>, StartError> {
        if let Some(command) = self.assembly.remote.first()
            && self.parts.peers.is_none()
            && !self.is_trial
        {
            return Err(without_peers(command));
        }

        let journal = self.parts.journal.clone();
        let catalog =
            JournalCatalog::new(journal, self.parts.peers.is_some(), self.assembly.declarations());
        // A release that is refused here has written nothing. A journal that is behind may lack the record that lets
        // the release pass.
        if check_catalog(&catalog).await.is_err() {
            let caught_up = catch_up(&*self.host, &*self.parts.journal, self.limits.start_wait);
            caught_up.await.map_err(journal_fault)?;
            check_catalog(&catalog).await?;
        }

        // The supervisor comes first, since all background work runs under it. It begins by reading which attempts were
        // running when the former process ended.
        let supervisor = Supervisor::start(
            self.host.clone(),
            self.parts.data_dir.as_deref(),
            self.limits.stall_wait,
            self.is_in_safe_mode,
            self.assembly.profiler.clone(),
        );
        // Open the tables before the session, so that a node that fails here has written nothing to the journal.
        self.open_tables(&supervisor).await?;

        let context = self.context(supervisor);
        let assembly = &mut self.assembly;
        let announcement = self.parts.is_balanced.then(|| assembly.announcement());
        let release = assembly.release();
        let cipher = assembly.person_cipher.take();
        let opening = Commands::open(
            context,
            announcement,
            (release, catalog),
            cipher,
            assembly.person_ids_are_global,
            &assembly.wiring.indexes,
            stage,
        );
        let commands = opening.await.map_err(journal_fault)?;
        // Only now has the node caught up with its peers.
        check_catalog(&commands.releases.catalog).await?;
        Ok(commands)
    }

    async fn open_tables(&mut self, supervisor: &Arc<Supervisor>) -> Result<(), StartError> {
        let wiring = &self.assembly.wiring;
        if let Some(backend) = &wiring.table_backend
            && !wiring.tables.is_empty()
        {
            let place = (self.parts.data_dir.as_deref(), self.parts.journal.incarnation());
            let opening =
                tables::open(&wiring.tables, backend, &self.host, supervisor, &self.limits, place);
            let peers = self.parts.peers.as_deref();
            let opened = without_leading(opening, &*self.host, &self.name, peers).await;
            self.assembly.table_projectors = opened.map_err(StartError::new)?;
        }
        Ok(())
    }

    /// Makes the context of the node, and starts the task that watches its deadlines.
    fn context(&mut self, supervisor: Arc<Supervisor>) -> Arc<NodeContext> {
        let host = &self.host;
        let journal = &self.parts.journal;
        let deadlines = Deadlines::new(host.clone());
        self.tasks.push(host.spawn("deadlines", Box::pin(deadlines.clone().watch())));
        Arc::new(NodeContext {
            tenant_rules: Default::default(),
            index_blocks: Default::default(),
            tracer: NodeTracer::current(host, &self.name).inspect(|_| journal.time_entries()),
            name: self.name.clone(),
            host: host.clone(),
            journal: journal.clone(),
            limits: self.limits.clone(),
            is_trial: self.is_trial,
            saga_id_salt: self.saga_id_salt,
            deadlines,
            peers: self.parts.peers.clone(),
            locate: self.parts.locate,
            lifecycle: Lifecycle::running(),
            supervisor,
            findings: FindingStore::new(host.clone()),
            misses: Misses::default(),
            key_stamps: Default::default(),
            copied: std::mem::take(&mut self.assembly.copied),
            followers: Default::default(),
            recorder: Default::default(),
            error_texts: ErrorTexts::new(journal.clone(), self.assembly.person_cipher.clone()),
        })
    }

    /// A backup still has the people who were erased after it was made, so this stage erases them again. Until then, no
    /// peer may copy the journal. A restore therefore leaves a file in the data directory, the *restore point*. No
    /// other node can join while that file exists, and this stage removes it.
    async fn restore(
        &mut self,
        commands: &Arc<Commands>,
        compared: Option<Comparison>,
    ) -> Result<Restored, StartError> {
        let wiring = &self.assembly.wiring;
        let recovery = Recovery::new(
            &commands.node,
            self.parts.data_dir.as_deref(),
            &wiring.projectors,
            self.parts.views.as_ref(),
            &wiring.tables,
            wiring.table_backend.as_ref(),
        );
        // Install the views that came with the backup as this node's own, unless this release is too old to read the
        // journal. Do so while the restore point still keeps other nodes from joining, since a joining node asks for
        // copies of these views.
        if commands.releases.outdated().is_none() {
            let adopted = recovery.adopt_restored(&mut self.assembly.table_projectors).await;
            adopted.map_err(StartError::new)?;
        }

        let mut before_erasures = self.prepare_journal(commands).await.map_err(journal_fault)?;
        if let Some((gate, comparison)) = self.backup_gate.as_ref().zip(compared) {
            let before_listed = Box::pin(gate.complete(commands, comparison)).await;
            before_erasures = before_erasures.or(before_listed.map_err(journal_fault)?);
        }
        if let Some(gate) = &self.backup_gate {
            Box::pin(gate.mark_if_founded(commands)).await.map_err(journal_fault)?;
        }
        if commands.releases.outdated().is_none() {
            Box::pin(self.check_indexes_and_imports(commands)).await?;
        }
        Ok(Restored { recovery, before_erasures })
    }

    /// Fails if a new index may be a renamed one, or if an import would miss the earlier events of a new type. This
    /// needs the lineage, since a restored journal must make no calls.
    async fn check_indexes_and_imports(&mut self, commands: &Commands) -> Result<(), StartError> {
        let mut faults = Vec::new();
        // A rollback must start, and so must the first release with a catalog. Both refuse the use of the index.
        if commands.releases.catalog.is_new_release().await.map_err(journal_fault)? {
            let refusals = commands.indexes.refusals().into_iter();
            faults.extend(
                refusals
                    .map(|Refusal { problem, remedy, .. }| StartFault::Release { problem, remedy }),
            );
        }
        if !commands.pauses.is_held() {
            faults.extend(self.assembly.applications.check_at_start(&commands.node).await);
        }
        if faults.is_empty() { Ok(()) } else { Err(StartError::new(faults)) }
    }

    /// Checks that this program may use the journal, and makes the changes that a restored journal needs.
    /// Returns the value for [`Restored::before_erasures`].
    async fn prepare_journal(&mut self, commands: &Arc<Commands>) -> Result<Option<Offset>, Fault> {
        let journal = &*self.parts.journal;
        let data_dir = self.parts.data_dir.as_deref();
        let catalog = &self.assembly.catalog;

        // Fail if this node's root keys cannot decrypt the personal data in the journal. This must happen before the
        // node encrypts anything, and so before the erasures below.
        check_root_keys(commands).await?;
        // Fail if the program is on the wrong journal, before the steps below change that journal. The first check
        // fails if the journal belongs to another shard than the program. The second fails if the program has a module
        // that has moved from this journal to another application.
        Box::pin(identity::check(&*commands.node.host, journal, self.assembly.shard.as_deref()))
            .await?;
        Box::pin(check_not_handed_over(journal, catalog)).await?;
        // This step matters only while the move of a module to another application is incomplete. If the program from
        // before the move is starting, record that. Its new work makes the data of the move stale, so the move must not
        // be completed with that data. Record it before any command runs, since commands do not wait until an
        // operator resumes a restored journal.
        Box::pin(note_former_program(commands, catalog)).await?;

        // After a restore, close the sessions of the nodes that ran when the backup was made, so that they no longer
        // count as members. Do so while the restore point exists, since nothing else shows that this step is needed.
        let upgrade = EngineUpgrade(commands.clone());
        Box::pin(upgrade.close_restored_sessions(data_dir)).await?;
        // After a restore, erase the people who were erased since the backup was made. Do so before any view or
        // subscriber reads the journal, and before any peer can copy it.
        let mut before_erasures = None;
        if let Some(dir) = data_dir {
            before_erasures = erase_again(commands, &*self.host.files(), dir).await?;
        }

        // Add the restore, if there was one, to the journal's list of restores (its lineage), and give that list to the
        // subscribers. This comes last, since it removes the restore point, which lets other nodes join.
        Box::pin(self.assembly.subscriptions.resume_lineage(commands, data_dir)).await?;
        Ok(before_erasures)
    }

    async fn notice_losses(&mut self, commands: &Arc<Commands>) -> Result<(), Fault> {
        // An outdated release runs no work.
        if commands.releases.outdated().is_some() {
            return Ok(());
        }
        if let Some(server) = self.parts.server.take()
            && let Some(checks) = ServerCheck::start(commands, server).await?
        {
            self.tasks.push(self.host.spawn("server-check", checks));
        }
        for checks in self.assembly.subscriptions.check_databases(commands).await? {
            self.tasks.push(self.host.spawn("database-check", checks));
        }
        Ok(())
    }

    async fn resume(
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
        Box::pin(self.resume_tables(&commands.node, judgements)).await?;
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
        node: &NodeContext,
        judgements: Vec<Judgement>,
    ) -> Result<(), StartError> {
        let Some(backend) = &self.assembly.wiring.table_backend else { return Ok(()) };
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

pub(super) fn journal_fault(fault: Fault) -> StartError {
    StartError::new(vec![StartFault::Journal(fault)])
}

/// Fails if this release would misread or lose what the journal has stored.
async fn check_catalog(catalog: &JournalCatalog) -> Result<(), StartError> {
    let faults = Box::pin(catalog.start_faults()).await.map_err(journal_fault)?;
    if faults.is_empty() { Ok(()) } else { Err(StartError::new(faults)) }
}

/// The error of a program that declares `command` as remote, on a backend without peers.
fn without_peers(command: &str) -> StartError {
    StartError::new(vec![StartFault::BadOption {
        option: "remote",
        value: command.to_owned(),
        why: "this node has no peers that could handle it: add its service, or a backend with several nodes"
            .to_owned(),
    }])
}
