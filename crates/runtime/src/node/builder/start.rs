//! Validates the builder's configuration, opens the journal and starts the node.

use std::pin::pin;
use std::sync::Arc;

use catga_core::{Fault, Layer, NodeName, ReadLevel};
use catga_host::{BoxFuture, Deadlines, Environment, Host, StopSignals, Task, TokioHost};
use catga_journal::Journal;
use catga_telemetry::NodeTracer;
use futures_util::future::{Either, select};

use super::assembly::Assembly;
use super::standing_down::without_leading;
use super::{Builder, DEFAULT_NAME, Options, Plan, balancing, help};
use crate::applications;
use crate::applications::module_move::{check_not_handed_over, note_former_program};
use crate::applications::shards::identity;
use crate::base::context::NodeContext;
use crate::base::error_texts::ErrorTexts;
use crate::base::findings::FindingStore;
use crate::base::lifecycle::Lifecycle;
use crate::base::limits::check_limits;
use crate::base::misses::Misses;
use crate::base::supervisor::{Supervisor, is_hold_requested};
use crate::command::Commands;
use crate::command::streams::snapshots::Snapshots;
use crate::leases::singleton::Singleton;
use crate::maintenance::backups::BackupSchedule;
use crate::maintenance::database_checkpoint::DatabaseCheckpointer;
use crate::maintenance::people::{check_root_keys, erase_again};
use crate::maintenance::retention::{Readers, Retention, withdraw_report};
use crate::maintenance::unknown_events;
use crate::maintenance::upgrades::engine_upgrade::EngineUpgrade;
use crate::maintenance::upgrades::new_journal::activate_version;
use crate::node::health::keep_checking;
use crate::sagas::operators::incident::IncidentRun;
use crate::sagas::{rehearse, rehearse_at_start, replay_run};
use crate::scheduler::downtime::{LastReading, report_if_uncounted};
use crate::sends::stage;
use crate::views::copies::{Recovery, ViewCopies};
use crate::views::projections::resume;
use crate::views::tables::open as open_tables;
use crate::{Backend, Limits, Node, Parts, Rehearsal, StartError, StartFault, ViewStore};

const LOG_TARGET: &str = "catga_runtime::node::builder::start";

impl<B: Backend, E: Layer, H: Layer> Builder<B, E, H> {
    /// Opens the journal and starts the node. Returns once all projections and tables have caught up.
    ///
    /// # Errors
    /// All configuration errors, before anything is opened. Later, an error of the journal or a stop
    /// [signal](Self::signals). [`StartFault::Help`] if the arguments of the process ask for help.
    ///
    /// # Cancel safety
    /// Dropping the future stops the node. A session may have been opened in the journal.
    pub async fn start(self) -> Result<Node, StartError> {
        self.into_plan().start().await
    }

    /// Opens the journal and replays its open sagas with the services of this builder, without starting a node. No
    /// step, send, schedule or subscriber runs.
    ///
    /// ```
    /// # async fn example(builder: catga::Builder) -> catga::Result<()> {
    /// // The builder has a restored backup: `.data_dir("restored-backup")`.
    /// let rehearsal = builder.rehearse().await?;
    /// assert_eq!(rehearsal.failed, 0, "{:#?}", rehearsal.findings);
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// As [`start`](Self::start).
    pub async fn rehearse(self) -> Result<Rehearsal, StartError> {
        help::check_arguments(self.options.change.is_some())?;
        let OpenedNode { assembly, parts: Parts { journal, .. }, .. } =
            self.into_plan().open().await?;
        let rehearsal = async {
            journal.head(ReadLevel::Linearizable).await?;
            rehearse(assembly.catalog, &*journal).await
        };
        let rehearsal = Box::pin(rehearsal).await;
        journal.shutdown().await;
        rehearsal.map_err(journal_fault)
    }

    /// For `catga-testkit`: replays an exported run with the services of this builder. Returns the warnings, or the
    /// reason for which the saga would pause.
    ///
    /// # Errors
    /// As [`start`](Self::start), and if the run cannot be decoded.
    #[doc(hidden)]
    pub async fn replay(self, run: &IncidentRun) -> Result<Result<Vec<String>, String>, String> {
        let opened = self.into_plan().open().await.map_err(|error| error.to_string())?;
        opened.parts.journal.shutdown().await;
        replay_run(opened.assembly.catalog, run).map_err(|fault| fault.message().to_owned())
    }

    /// The errors that a start finds in the name, the limits and the backend, with the settings applied. It opens
    /// nothing, and constructs no service.
    #[doc(hidden)]
    pub fn option_faults(mut self) -> Vec<StartFault> {
        self.steps.clear();
        let mut builder = self.into_plan().overridden();
        let mut assembly = Assembly::default();
        builder.check_options(&mut assembly.wiring.faults);
        // The remaining steps are those of the settings, and add their errors.
        for step in builder.steps {
            step(&mut assembly);
        }
        std::mem::take(&mut assembly.wiring.faults)
    }
}

impl Plan {
    fn start(mut self) -> BoxFuture<'static, Result<Node, StartError>> {
        Box::pin(async move {
            help::check_arguments(self.options.change.is_some())?;
            let custom = self.options.signals.take();
            let is_custom = custom.is_some();
            let signals = custom.or_else(StopSignals::listen_as_first_process);
            let start = Box::pin(async { start_on(self.overridden().open().await?).await });
            let Some(mut signals) = signals else { return start.await };
            let started = match select(start, pin!(signals.next())).await {
                Either::Left((started, _)) => started,
                Either::Right(_) => {
                    tracing::info!(target: LOG_TARGET,
                        "stopping: the process got a signal before the node had started"
                    );
                    if is_custom {
                        return Err(StartError::new(vec![StartFault::Stopped]));
                    }
                    // Emulates the default action of the signal, which PID 1 of a container lacks.
                    std::process::exit(0);
                }
            };
            started.inspect(|node| node.keep_signals(signals))
        })
    }

    fn check_options(&mut self, faults: &mut Vec<StartFault>) {
        check_limits(&self.options.limits, faults);
        if let Some(name) = &self.options.name
            && name.as_str().trim().is_empty()
        {
            faults.push(StartFault::BadOption {
                option: "name",
                value: format!("{:?}", name.as_str()),
                why: "a node needs a name".to_owned(),
            });
        }
        self.backend.set_limits(&self.options.limits);
        self.backend.check(faults);
    }

    fn open(self) -> BoxFuture<'static, Result<OpenedNode, StartError>> {
        Box::pin(self.check_and_open())
    }

    async fn check_and_open(mut self) -> Result<OpenedNode, StartError> {
        let mut assembly = Assembly::default();
        self.check_options(&mut assembly.wiring.faults);
        let Self { options, backend, steps } = self;
        let name = options.name.unwrap_or_else(|| NodeName::new(DEFAULT_NAME));
        assembly.wiring.table_backend = options.tables;
        assembly.person_cipher = options.person_cipher;
        let unused = options.unused_layers.findings();
        if !unused.is_empty() {
            unused.iter().for_each(|finding| tracing::error!(target: LOG_TARGET, "{finding}"));
            assembly.checks.add(Arc::new(move || Some(unused.clone())));
        }
        assembly.person_ids_are_global = options.person_ids_are_global;
        for step in steps.into_iter().chain(options.remote_steps) {
            step(&mut assembly);
        }
        options.inboxes.into_iter().for_each(|inbox| assembly.add_inbox(inbox));
        assembly.add_exports(options.exports);
        for schedule in options.schedules {
            match schedule.check(&assembly.catalog, &assembly.schedules) {
                Ok(schedule) => assembly.schedules.push(schedule),
                Err(fault) => assembly.wiring.faults.push(fault),
            }
        }
        Singleton::check(&assembly.singletons, &mut assembly.wiring.faults);
        let handled = std::mem::take(&mut assembly.handled);
        assembly.wiring.check_contracts(|message| handled.contains_key(&message));
        let is_held = is_hold_requested(&Environment::of_process()).unwrap_or_else(|fault| {
            assembly.wiring.faults.push(fault);
            false
        });
        let faults = std::mem::take(&mut assembly.wiring.faults);
        if !faults.is_empty() {
            return Err(StartError::new(faults));
        }
        let host = options.host.unwrap_or_else(|| Arc::new(TokioHost::current()));
        let mut parts = backend.open(host.clone(), name.clone()).await.map_err(journal_fault)?;
        parts.is_balanced |= options.is_balanced;
        let Options { limits, saga_id_salt, backups, .. } = options;
        Ok(OpenedNode { name, host, limits, is_held, saga_id_salt, backups, assembly, parts })
    }
}

/// A valid configuration with its open journal.
struct OpenedNode {
    name: NodeName,
    host: Arc<dyn Host>,
    limits: Limits,
    is_held: bool,
    saga_id_salt: Option<u64>,
    backups: Option<BackupSchedule>,
    assembly: Assembly,
    parts: Parts,
}

fn start_on(opened: OpenedNode) -> BoxFuture<'static, Result<Node, StartError>> {
    // Boxed, since the future is large.
    Box::pin(async move {
        let OpenedNode { name, host, limits, is_held, saga_id_salt, backups, mut assembly, parts } =
            opened;
        let Parts {
            journal,
            views,
            cursors,
            data_dir,
            peers,
            is_balanced,
            listener,
            locate,
            checkpoint_database,
        } = parts;
        if let Some(command) = assembly.remote.first().copied().filter(|_| peers.is_none()) {
            journal.shutdown().await;
            return Err(balancing::without_peers(command));
        }
        let dir = data_dir.as_deref();
        let profiler = assembly.profiler.clone();
        let supervisor = Supervisor::start(host.clone(), dir, limits.stall_wait, is_held, profiler);
        if let Some(backend) = &assembly.wiring.table_backend
            && !assembly.wiring.tables.is_empty()
        {
            let place = (data_dir.as_deref(), journal.incarnation());
            let tables = &assembly.wiring.tables;
            let opening = open_tables(tables, backend, (&host, &supervisor), &limits, place);
            match without_leading(opening, (&*host, &name), peers.as_deref()).await {
                Ok(projectors) => assembly.table_projectors = projectors,
                Err(faults) => {
                    journal.shutdown().await;
                    return Err(StartError::new(faults));
                }
            }
        }
        let deadlines = Deadlines::new(host.clone());
        let deadlines_task = host.spawn("deadlines", Box::pin(deadlines.clone().watch()));
        let person_cipher = assembly.person_cipher.take();
        let context = Arc::new(NodeContext {
            tracer: NodeTracer::current(&host, &name).inspect(|_| journal.time_entries()),
            name,
            host: host.clone(),
            journal: journal.clone(),
            limits,
            deadlines,
            peers,
            locate,
            lifecycle: Lifecycle::running(),
            supervisor,
            findings: FindingStore::new(host.clone()),
            guarded_tags: Default::default(),
            misses: Misses::default(),
            copied: std::mem::take(&mut assembly.copied),
            followers: Default::default(),
            recorder: Default::default(),
            error_texts: ErrorTexts::new(journal.clone(), person_cipher.clone()),
        });
        let own = (is_balanced.then(|| assembly.announcement(host.build_id())), assembly.release());
        let people = (person_cipher, assembly.person_ids_are_global);
        let commands =
            match Commands::open(context, own, people, &assembly.wiring.indexes, stage).await {
                Ok(commands) => commands,
                Err(fault) => {
                    return Err(abandon(deadlines_task, &*journal, journal_fault(fault)).await);
                }
            };
        saga_id_salt.into_iter().for_each(|salt| commands.saga_salt.choose(salt));
        let recovery = Recovery::new(
            &commands.node,
            data_dir.as_deref(),
            (&assembly.wiring.projectors, views.as_ref()),
            (&assembly.wiring.tables, assembly.wiring.table_backend.as_ref()),
        );
        // While the restore point keeps other nodes from joining, since they will ask for these views.
        if commands.releases.outdated().is_none()
            && let Err(faults) = recovery.adopt_restored(&mut assembly.table_projectors).await
        {
            return Err(abandon(deadlines_task, &*journal, StartError::new(faults)).await);
        }
        let subscriptions = &assembly.subscriptions;
        let shard = assembly.shard.take();
        let mut before_erasures = None;
        let prepared = async {
            Box::pin(activate_version(&commands)).await?;
            check_root_keys(&commands).await?;
            Box::pin(identity::check(&*journal, shard.as_deref())).await?;
            Box::pin(check_not_handed_over(&*journal, &assembly.catalog)).await?;
            Box::pin(note_former_program(&commands, &assembly.catalog)).await?;
            let upgrade = EngineUpgrade(commands.clone());
            Box::pin(upgrade.close_restored_sessions(data_dir.as_deref())).await?;
            if let Some(dir) = &data_dir {
                before_erasures = erase_again(&commands, &*host.files(), dir).await?;
            }
            // Last, since it removes the restore point, and other nodes can join then.
            Box::pin(subscriptions.resume_lineage(&commands, data_dir.as_deref())).await
        };
        if let Err(fault) = prepared.await {
            return Err(abandon(deadlines_task, &*journal, journal_fault(fault)).await);
        }
        let last_reading = Box::pin(LastReading::read(&commands.node)).await;
        // An outdated release leaves the stored views as they are, for the newer one.
        let is_current = commands.releases.outdated().is_none();
        Box::pin(withdraw_report(&commands)).await;
        if is_current {
            let fetch = recovery.fetch(&mut assembly.table_projectors);
            let name = &commands.node.name;
            let peers = commands.node.peers.as_deref();
            if let Err(faults) = without_leading(fetch, (&*host, name), peers).await {
                return Err(abandon(deadlines_task, &*journal, StartError::new(faults)).await);
            }
        }
        for projector in assembly.table_projectors.iter_mut().filter(|_| is_current) {
            if let Err(fault) = projector.resume(&*journal).await {
                return Err(abandon(deadlines_task, &*journal, StartError::new(vec![fault])).await);
            }
        }
        let mut hashing = None;
        let bookmarks = views.as_ref().map(ViewStore::bookmark_files);
        if let Some(views) = views.filter(|_| is_current) {
            let projectors = &assembly.wiring.projectors;
            if let Err(fault) = resume(projectors, &host, &views, &journal).await {
                return Err(abandon(deadlines_task, &*journal, journal_fault(fault)).await);
            }
            if host.build_id().is_some() {
                let files = views.snapshot_files();
                let snapshots = Arc::new(Snapshots::new(files, host.clone(), journal.clone()));
                hashing = snapshots.prepare();
                let _ = commands.streams.snapshots.set(snapshots);
            }
        }
        // New subscribers get the repeated erasures, since they may delete copies outside of the journal.
        let now = before_erasures.unwrap_or_else(|| journal.applied().get());
        if let Some(cursors) = cursors
            && let Err(error) =
                assembly.subscriptions.resume_cursors(&host, &cursors, (&journal, now)).await
        {
            return Err(abandon(deadlines_task, &*journal, journal_fault(error)).await);
        }
        let singletons = std::mem::take(&mut assembly.singletons);
        let stored_views = recovery.into_views();
        let view_copies = ViewCopies::new(commands.node.clone(), stored_views.clone());
        let checkpointer = checkpoint_database.map(|database| {
            let node = commands.node.clone();
            DatabaseCheckpointer::new(node, database, view_copies.clone(), &stored_views)
        });
        let node = assembly.launch(now, commands, view_copies.clone(), deadlines_task, listener);
        *node.0.scheduler.last_reading.lock() = last_reading;
        if let Some(dir) = data_dir {
            let _ = node.0.data_dir.set(dir);
        }
        // Views must catch up, so that no read returns older state than before the restart.
        node.0.projections.reach(node.position().offset).await;
        node.0.tables.reach(node.position().offset, &node.0.context.host).await;
        if is_current {
            let task = unknown_events::search(node.0.commands.clone(), bookmarks).await;
            node.0.tasks.lock().extend(task);
        }
        if let Some(shard) = shard
            && let Err(fault) = shard.record(&node.0.scheduler).await
        {
            stop_launched(&node).await;
            return Err(journal_fault(fault));
        }
        balancing::join_peers(&node).await?;
        node.0.subscriptions.wait_for_cursors(&node.0.commands).await;
        if let Some(hashing) = hashing {
            // So that the first load can use its snapshot.
            let _ = hashing.await;
        }
        // Last, since the handlers that the scheduler runs read views and call the node.
        let rehearsals = rehearse_at_start(&node.0.scheduler).await;
        node.0.subscriptions.start_inboxes(&node.0.scheduler.handlers());
        let scheduler =
            node.0.context.host.spawn("agenda", Box::pin(node.0.scheduler.clone().run()));
        let readers = Readers {
            projectors: node.0.projections.0.clone(),
            tables: node.0.tables.0.clone(),
            subscriptions: node.0.subscriptions.all().to_vec(),
            in_database: checkpointer.as_ref().map(|checkpointer| checkpointer.coverage.clone()),
        };
        let retention = Retention { scheduler: node.0.scheduler.clone(), readers, view_copies };
        let retention = node.0.context.host.spawn("retention", Box::pin(retention.run()));
        // The test of a saga reads no health, and the checks would be most of the cost of its virtual time.
        let checks = node.0.scheduler.hook.is_none().then(|| {
            let checks = keep_checking(node.0.context.host.clone(), Arc::downgrade(&node.0));
            node.0.context.host.spawn("health", Box::pin(checks))
        });
        let downtime = last_reading.map(|it| report_if_uncounted(node.0.scheduler.clone(), it));
        let downtime = downtime.map(|check| node.0.context.host.spawn("downtime", Box::pin(check)));
        let tasks =
            rehearsals.into_iter().chain(downtime).chain([scheduler, retention]).chain(checks);
        node.0.tasks.lock().extend(tasks);
        let tasks = applications::start(&node.0).await;
        node.0.tasks.lock().extend(tasks);
        let timer = backups.map(|schedule| node.0.backups.start(schedule));
        node.0.tasks.lock().extend(timer);
        if let Some(checkpointer) = checkpointer {
            let task = host.spawn("database-checkpoint", Box::pin(checkpointer.run()));
            node.0.tasks.lock().push(task);
        }
        for singleton in singletons.into_iter().filter(|_| !is_held) {
            let task = singleton.spawn(&node);
            node.0.tasks.lock().push(task);
        }
        Ok(node)
    })
}

/// Stops what a failed start has begun.
async fn abandon(deadlines: Task, journal: &dyn Journal, error: StartError) -> StartError {
    deadlines.abort();
    journal.shutdown().await;
    error
}

/// Stops a node whose start fails after its launch.
pub(super) async fn stop_launched(node: &Node) {
    // The scheduler does not run yet, and the shutdown waits for it.
    let scheduler = node.0.context.host.spawn("agenda", Box::pin(node.0.scheduler.clone().run()));
    node.shutdown().await;
    scheduler.await;
}

fn journal_fault(fault: Fault) -> StartError {
    StartError::new(vec![StartFault::Journal(fault)])
}
