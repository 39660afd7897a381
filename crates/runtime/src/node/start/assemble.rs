//! Makes the `Node` from what its builder has collected. This registers the handlers, and spawns the tasks that
//! maintain the journal and those that read it.

use std::mem::take;
use std::sync::{Arc, OnceLock};

use catga_host::Task;
use catga_vocabulary::Offset;
use parking_lot::Mutex;

use crate::base::metrics::Metrics;
use crate::command::catalog::JoinedHandlers;
use crate::command::forward::RemoteHandlers;
use crate::command::peer_effects::PeerEffects;
use crate::command::{Commands, Running};
use crate::leases::Leases;
use crate::maintenance::backups::BackupMaker;
use crate::maintenance::retention::compaction::Compactions;
use crate::maintenance::upgrades::engine_upgrade::EngineUpgrade;
use crate::maintenance::upgrades::single_node_upgrade::SingleNodeUpgrade;
use crate::node::builder::assembly::Assembly;
use crate::node::causation::history_readers;
use crate::node::durability::Durability;
use crate::node::metrics::Gauges;
use crate::node::peer_requests::PeerRequestHandler;
use crate::node::questions::Responders;
use crate::node::route_keys::RouteRecords;
use crate::node::scheduling::Scheduling;
use crate::node::{Monitoring, NodeInner, Program, Serving};
use crate::read_models::copies::ViewCopies;
use crate::read_models::projections::Projections;
use crate::read_models::tables::Tables;
use crate::read_models::tables::watch::TableWatch;
use crate::scheduler::Scheduler;
use crate::{Node, OpenListener};

impl Assembly {
    /// Makes the node, which takes over `tasks`. A subscriber that has no cursor yet begins after the offset `now`.
    pub(super) fn into_node(
        mut self,
        now: Offset,
        commands: Arc<Commands>,
        view_copies: Arc<ViewCopies>,
        mut tasks: Vec<Task>,
        listener: Option<Arc<dyn OpenListener>>,
        durability: Durability,
    ) -> Node {
        let context = commands.node.clone();
        let metrics = self.connect(&commands);
        let mut remote_handlers = RemoteHandlers::new();
        let scheduling = self.register_handlers(&commands, &metrics, &mut remote_handlers);

        spawn_journal_tasks(&commands, &mut tasks);
        let table_watch = self.spawn_readers(&commands, now, &mut tasks);
        let leases = Leases::new(scheduling.scheduler.clone());
        tasks.push(context.host.spawn("leases", Box::pin(leases.clone().run())));
        tracing::info!(node = %context.name, log = context.journal.guarantees().log, "started");

        let all_views = self.wiring.all_views();
        let node = Arc::new(NodeInner {
            context,
            backups: BackupMaker::new(commands.clone(), metrics.clone(), view_copies.clone()),
            view_copies,
            peer_effects: PeerEffects::new(commands.clone()),
            monitoring: Monitoring { gauges: Gauges::new(&metrics), metrics, checks: self.checks },
            registry: self.registry,
            remote_handlers,
            views: self.views,
            all_views,
            has_unwaiting_reader: !self.projection_readers.is_empty(),
            commands,
            projections: Projections(self.wiring.projectors),
            tables: Tables(self.wiring.tables),
            indexers: self.wiring.indexers,
            states: self.wiring.states,
            table_watch,
            dependencies: self.wiring.dependencies,
            program: Program {
                inventory: self.wiring.inventory,
                remote_commands: self.remote,
                portable: self.portable,
                modules: self.modules,
                outlines: self.outlines,
                settings: self.settings,
                has_layers: self.has_layers,
                durability,
            },
            subscriptions: self.subscriptions,
            leases,
            scheduling,
            applications: self.applications,
            serving: Serving {
                listener,
                endpoint: OnceLock::new(),
                responders: Responders::default(),
                routes: RouteRecords::default(),
                has_edge_layers: self.has_edge_layers,
                signals: Mutex::default(),
            },
            tasks: Mutex::new(tasks),
            data_dir: OnceLock::new(),
        });

        // Connect the handles that services have got from their wiring. This precedes `serve`, since the handler of a
        // peer's command may use such a handle.
        self.wiring.node.set(&node);
        self.wiring.running.set(&(node.clone() as Arc<dyn Running>));
        if let Some(peers) = &node.context.peers {
            peers.serve(Arc::new(PeerRequestHandler(Arc::downgrade(&node))));
        }
        Node::of(node)
    }

    /// Passes the declarations of the services to `commands`. Also connects the `dependencies` (the outside systems
    /// that the services call) to the node. Returns the metrics of the node.
    fn connect(&mut self, commands: &Commands) -> Arc<Metrics> {
        let context = &commands.node;
        context.tenant_rules.get_or_init(|| take(&mut self.wiring.tenants));
        self.wiring.reach.link(&self.views);
        commands.views.get_or_init(|| take(&mut self.wiring.views));

        let metrics = Arc::new(Metrics::new(context.tracer.clone(), context.error_texts.in_logs()));
        metrics.register(|registry| context.misses.register(registry));
        self.wiring.dependencies.start(context, &metrics);
        metrics
    }

    /// Registers the handlers that need the open journal, and returns the work items that run them.
    fn register_handlers(
        &mut self,
        commands: &Arc<Commands>,
        metrics: &Metrics,
        remote_handlers: &mut RemoteHandlers,
    ) -> Scheduling {
        // The only service of a single node has nothing to wait for, which keeps its commands fast: a command, an
        // append and a publication are answered once its views have them.
        let views_may_lag = commands.node.peers.is_some() || self.service_count > 1;
        let registry = &mut self.registry;
        if views_may_lag {
            for wrap in take(&mut self.projection_readers) {
                wrap(registry);
            }
        }
        for register in take(&mut self.ephemeral) {
            register(registry, &commands.node);
        }
        let mut joined = JoinedHandlers::new();
        for register in take(&mut self.durable) {
            register(registry, remote_handlers, &mut joined, commands, metrics);
        }

        // The scheduler needs the handlers with a `Tx`, and the handlers of sagas and imports need the scheduler.
        self.catalog.releases = Some(commands.releases.clone());
        let scheduler = Scheduler::new(commands.clone(), take(&mut self.catalog), joined, metrics);
        commands.catalog.get_or_init(|| Arc::downgrade(&scheduler.catalog));
        let links = self.applications.links();
        let schedules = take(&mut self.schedules);
        let scheduling =
            Scheduling::new(scheduler, links, schedules, self.saga_hook.take(), metrics);
        for register in take(&mut self.sagas) {
            register(registry, &scheduling, metrics);
        }
        scheduling
    }

    /// Spawns the views and the subscribers. Returns the `TableWatch`, which takes this node out of
    /// service while it cannot write a table that a peer can write.
    fn spawn_readers(
        &mut self,
        commands: &Arc<Commands>,
        now: Offset,
        tasks: &mut Vec<Task>,
    ) -> Arc<TableWatch> {
        let host = &commands.node.host;
        let wiring = &self.wiring;
        for projector in wiring.projectors.clone() {
            tasks.push(projector.spawn(commands, wiring.projectors.len()));
        }

        tasks.extend(wiring.indexers.0.iter().map(|indexer| indexer.clone().spawn(commands)));

        let gates = wiring.tables.iter().map(|table| table.gate.clone());
        let index_gates = wiring.indexers.0.iter().map(|indexer| indexer.gate());
        commands.admission.throttle.set_gates(gates.chain(index_gates).collect());
        for projector in take(&mut self.table_projectors) {
            tasks.push(host.spawn_thread("table", Box::pin(projector.run(commands.clone()))));
        }
        let table_watch =
            TableWatch::new(commands.clone(), wiring.tables.clone(), wiring.indexers.clone());
        tasks.extend(table_watch.spawn());

        tasks.extend(self.subscriptions.start(commands, now));
        table_watch
    }
}

/// Spawns the tasks that keep the session open, compact the journal and upgrade its engine. In a cluster, a further
/// task compares the releases of the members. Under balanced execution, another one tracks what each peer can run.
fn spawn_journal_tasks(commands: &Arc<Commands>, tasks: &mut Vec<Task>) {
    let host = &commands.node.host;
    tasks.push(host.spawn("session", Box::pin(commands.ids.clone().keep_session_open())));
    let compactions = Compactions(commands.clone()).run(history_readers());
    tasks.push(host.spawn("compaction", Box::pin(compactions)));
    if commands.node.peers.is_some() {
        let upgrade = EngineUpgrade(commands.clone()).run();
        tasks.push(host.spawn("engine-upgrade", Box::pin(upgrade)));
        tasks.push(host.spawn("releases", Box::pin(commands.gate.clone().compare_releases())));
    }
    if commands.balancer.balance.is_some() {
        tasks.push(host.spawn("directory", Box::pin(commands.balancer.clone().keep_directory())));
    }
    if let Some(upgrade) = SingleNodeUpgrade::of(commands) {
        tasks.push(host.spawn("engine-upgrade", Box::pin(upgrade.run())));
    }
}
