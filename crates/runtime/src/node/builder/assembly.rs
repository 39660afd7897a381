//! Collects the parts of a node, and launches it once its journal is open.

mod registrar;
mod timed_dispatch;

use std::any::{TypeId, type_name};
use std::collections::{HashMap, HashSet};
use std::sync::{Arc, OnceLock};

use catga_config::Settings;
use catga_core::sorted::sort;
use catga_core::{
    Each, Event, Layer, Message, Offset, PersonCipher, Registry, Request, Scope, Service, Stack,
    Subscriber,
};
use catga_host::Task;
use parking_lot::Mutex;

use self::registrar::ServiceRegistrar;
use crate::applications::Applications;
use crate::applications::shards::identity::ShardStart;
use crate::applications::shards::passed_job::UnlessPassedJob;
use crate::base::context::NodeContext;
use crate::base::copied_streams::CopiedStreams;
use crate::base::metrics::Metrics;
use crate::base::telemetry::Profiler;
use crate::command::balance::Announcement;
use crate::command::catalog::{Catalog, Handler, JoinedHandlers};
use crate::command::durable::CommandVersions;
use crate::command::forward::RemoteHandlers;
use crate::command::peer_effects::PeerEffects;
use crate::command::releases::Release;
use crate::command::views::Views;
use crate::command::{Commands, Running};
use crate::history::event_lines::PortableEvents;
use crate::leases::Leases;
use crate::leases::singleton::Singleton;
use crate::maintenance::backups::BackupMaker;
use crate::maintenance::retention::compaction::Compactions;
use crate::maintenance::upgrades::engine_upgrade::EngineUpgrade;
use crate::maintenance::upgrades::single_node_upgrade::SingleNodeUpgrade;
use crate::node::NodeInner;
use crate::node::causation::history_readers;
use crate::node::health::checks::Checks;
use crate::node::metrics::Gauges;
use crate::node::modules::ModuleParts;
use crate::node::peer_requests::PeerRequestHandler;
use crate::node::questions::ResponderSlot;
use crate::node::remote_dispatch::RemoteDispatch;
use crate::node::route_keys::RouteRecords;
use crate::scheduler::Scheduler;
use crate::sends::schedules::CheckedSchedule;
use crate::subscribers::{Subscription, Subscriptions, TimeLimited};
use crate::views::copies::ViewCopies;
use crate::views::projections::Projections;
use crate::views::tables::watch::TableWatch;
use crate::views::tables::{TableProjector, Tables};
use crate::{Node, OpenListener, SagaHook, StartFault, Wiring};

const LOG_TARGET: &str = "catga_runtime::node::builder::assembly";

/// Boxed, so that the registration is compiled for each service, and not for each closure that makes it.
pub(super) type MakeService<S> = Box<dyn FnOnce(&mut Wiring) -> Result<Arc<S>, String> + Send>;

/// The parts of a node before its journal is open.
#[derive(Default)]
pub(super) struct Assembly {
    pub(super) wiring: Wiring,
    /// The service that handles each message type.
    pub(super) handled: HashMap<TypeId, &'static str>,
    /// The views that the service of each message type reads.
    views: HashMap<TypeId, Views>,
    pub(super) modules: Vec<ModuleParts>,
    pub(super) settings: Option<Arc<Settings>>,
    pub(super) subscribers: HashSet<&'static str>,
    pub(super) subscriptions: Subscriptions,
    /// The crates that declare the subscribers with `each = "cluster"`.
    subscriber_crates: Vec<&'static str>,
    registry: Registry,
    /// Handlers that are registered once the journal is open.
    durable: Vec<RegisterDurable>,
    pub(super) sagas: Vec<RegisterSaga>,
    outlines: Vec<crate::SagaOutline>,
    ephemeral: Vec<RegisterEphemeral>,
    /// The commands whose handlers are on other nodes.
    pub(super) remote: Vec<&'static str>,
    pub(super) catalog: Catalog,
    pub(super) schedules: Vec<CheckedSchedule>,
    pub(super) singletons: Vec<Singleton>,
    pub(super) saga_hook: Option<Arc<dyn SagaHook>>,
    /// Set once the databases of the tables are open.
    pub(super) table_projectors: Vec<TableProjector>,
    pub(super) person_cipher: Option<Arc<dyn PersonCipher>>,
    pub(super) person_ids_are_global: bool,
    pub(super) checks: Checks,
    pub(super) applications: Applications,
    pub(super) shard: Option<Arc<dyn ShardStart>>,
    pub(super) copied: CopiedStreams,
    pub(super) portable: Option<PortableEvents>,
    pub(super) profiler: Arc<Profiler>,
}

/// Registers a durable handler.
type RegisterDurable = Box<
    dyn FnOnce(&mut Registry, &mut RemoteHandlers, &mut JoinedHandlers, &Arc<Commands>, &Metrics)
        + Send,
>;

/// Registers a saga, a remote command or an imported message. All need the scheduler.
type RegisterSaga = Box<dyn FnOnce(&mut Registry, &Arc<Scheduler>, &Metrics) + Send>;

/// Registers a subscriber of ephemeral events.
type RegisterEphemeral = Box<dyn FnOnce(&mut Registry, &NodeContext) + Send>;

impl Assembly {
    pub(super) fn add_service<S: Service, E: Layer, H: Layer>(
        &mut self,
        make: MakeService<S>,
        edge: Arc<E>,
        handlers: Arc<H>,
    ) {
        // Without edge layers, no code is generated for skipping them.
        if const { size_of::<E>() == 0 } {
            self.register(make, edge, handlers);
        } else {
            self.register(make, Arc::new(UnlessPassedJob(edge)), handlers);
        }
    }

    fn register<S: Service, E: Layer, H: Layer>(
        &mut self,
        make: MakeService<S>,
        edge: Arc<E>,
        handlers: Arc<H>,
    ) {
        let made = make(&mut self.wiring);
        self.wiring.dependencies.check(&mut self.wiring.faults);
        let views = self.wiring.views.take_views();
        match made {
            Ok(service) => S::register(&mut ServiceRegistrar {
                foreign: self.subscriptions.all().len(),
                assembly: self,
                service,
                layers: Arc::new(Stack::new(edge.clone(), handlers.clone())),
                edge,
                handlers,
                views,
            }),
            Err(reason) => self
                .wiring
                .faults
                .push(StartFault::ServiceFailed { service: type_name::<S>(), reason }),
        }
    }

    /// The first `foreign` subscriptions belong to other services.
    pub(super) fn add_subscriber<T: Subscriber, L: Layer>(
        &mut self,
        subscriber: T,
        layers: Arc<L>,
        views: Views,
        foreign: usize,
    ) {
        const {
            assert!(
                matches!(T::EACH, Each::Cluster) || !T::Scope::RECORDS,
                "only an `Each::Cluster` subscriber takes a `Tx`: with `Each::Node` every node \
                 gets the event, and each would record its own effect"
            );
            assert!(
                matches!((T::EACH, T::CONCURRENCY), (_, 1) | (Each::Cluster, 1..=1024)),
                "`CONCURRENCY` is 1, or up to 1024 with `Each::Cluster`"
            );
        }
        self.wiring.name::<T::Event>();
        self.wiring.schemas.add::<T::Event>();
        self.wiring.name_collisions.add::<T::Event>();
        self.wiring.inventory.reader("subscriber", T::NAME).add::<T::Event>();
        if <T::Event as Event>::EPHEMERAL {
            self.claim_subscriber(T::NAME);
        }
        match (<T::Event as Event>::EPHEMERAL, T::EACH) {
            (true, Each::Cluster) => self.wiring.faults.push(StartFault::EphemeralInCluster {
                name: T::NAME,
                event: <T::Event as Message>::NAME,
            }),
            (true, _) => self.ephemeral.push(Box::new(move |registry, node| {
                registry.seed_keys(node.host.random());
                registry.subscribe(TimeLimited::new(subscriber, node), layers);
            })),
            (false, each) => {
                if each == Each::Cluster {
                    self.subscriber_crates.extend(type_name::<T>().split("::").next());
                }
                self.add_method(Subscription::new(subscriber, layers, views), foreign);
            }
        }
    }

    /// Adds `method` to the subscriber with its name, if its service has one.
    fn add_method(&mut self, method: Subscription, foreign: usize) {
        let name = method.name();
        let mut new_names = method.cursor_names();
        if let Some(subscription) = self.subscriptions.find_mut(name, foreign) {
            new_names.retain(|it| !subscription.cursor_names().contains(it));
            if let Err(reason) = subscription.add_methods(method) {
                self.wiring.faults.push(StartFault::SubscriberMethods { name, reason });
            }
        } else {
            self.subscriptions.push(method);
        }
        new_names.into_iter().for_each(|name| self.claim_subscriber(name));
    }

    pub(super) fn claim_subscriber(&mut self, name: &'static str) {
        if !self.subscribers.insert(name) {
            self.wiring.faults.push(StartFault::TwoSubscribers { name });
        }
    }

    /// Adds a command whose handler is on other nodes, after all services.
    pub(super) fn add_remote<M: Request, E: Layer>(&mut self, edge: Arc<E>) {
        if self.handled.contains_key(&TypeId::of::<M>()) {
            return;
        }
        self.wiring.name::<M>();
        self.handled.insert(TypeId::of::<M>(), "another node");
        self.remote.push(M::NAME);
        self.wiring.inventory.add_request::<M>("remote", None);
        let views = self.wiring.all_views();
        self.sagas.push(Box::new(move |registry, scheduler, metrics| {
            let scheduler = scheduler.clone();
            let metrics = metrics.handler(M::NAME);
            let versions = CommandVersions::of::<M>();
            registry.insert::<M>(RemoteDispatch { scheduler, edge, views, versions, metrics });
        }));
    }

    /// Lists the commands, schedules and subscribers that the node can run.
    pub(super) fn announcement(&self, build: Option<u64>) -> Announcement {
        let mut own = Announcement::default();
        for (name, handler) in self.catalog.handlers() {
            let names = match handler {
                Handler::Durable => &mut own.durable,
                Handler::Plain(_) | Handler::Imported(_) => &mut own.plain,
                Handler::Saga(_) => &mut own.sagas,
            };
            names.push(name.to_owned());
        }
        own.schedules.extend(self.schedules.iter().map(|schedule| schedule.name.clone()));
        sort(&mut own.schedules);
        own.subscribers.extend(self.subscriptions.cluster_wide_names().map(ToOwned::to_owned));
        sort(&mut own.subscribers);
        own.set_origin(&self.subscriber_crates, build);
        own
    }

    /// The event types of the node.
    pub(super) fn release(&self) -> Release {
        self.wiring.schemas.release(self.announcement(None).durable)
    }

    /// Starts the node, once the journal is open at `now`.
    pub(super) fn launch(
        self,
        now: Offset,
        commands: Arc<Commands>,
        view_copies: Arc<ViewCopies>,
        deadlines: Task,
        listener: Option<Arc<dyn OpenListener>>,
    ) -> Node {
        let context = commands.node.clone();
        let NodeContext { name, host, journal, .. } = &*context;
        commands.streams.tenants.rules.get_or_init(|| self.wiring.tenants);
        commands.releases.start(self.wiring.name_collisions, now);
        self.wiring.views.link(&self.views);
        let metrics = Arc::new(Metrics::new(
            commands.node.tracer.clone(),
            commands.node.error_texts.in_logs(),
        ));
        metrics.register(|registry| commands.node.misses.register(registry));
        self.wiring.dependencies.start(&context, &metrics);
        let mut registry = self.registry;
        for register in self.ephemeral {
            register(&mut registry, &context);
        }
        let mut remote_handlers = RemoteHandlers::new();
        let mut joined = JoinedHandlers::new();
        for register in self.durable {
            register(&mut registry, &mut remote_handlers, &mut joined, &commands, &metrics);
        }
        let scheduler = Scheduler::new(
            commands.clone(),
            self.catalog,
            joined,
            (self.schedules, self.applications.links()),
            self.saga_hook,
            &metrics,
        );
        commands.catalog.get_or_init(|| Arc::downgrade(&scheduler.catalog));
        for register in self.sagas {
            register(&mut registry, &scheduler, &metrics);
        }
        let session = host.spawn("session", Box::pin(commands.ids.clone().keep_session_open()));
        let compactions = Compactions(commands.clone()).run(history_readers());
        let compaction = host.spawn("compaction", Box::pin(compactions));
        let mut tasks = vec![deadlines, session, compaction];
        if commands.node.peers.is_some() {
            let upgrade = EngineUpgrade(commands.clone()).run();
            tasks.push(host.spawn("engine-upgrade", Box::pin(upgrade)));
            tasks.push(host.spawn("releases", Box::pin(commands.gate.clone().compare_releases())));
        }
        if commands.balancer.balance.is_some() {
            tasks.push(
                host.spawn("directory", Box::pin(commands.balancer.clone().keep_directory())),
            );
        }
        if let Some(upgrade) = SingleNodeUpgrade::of(&commands) {
            tasks.push(host.spawn("engine-upgrade", Box::pin(upgrade.run())));
        }
        for projector in self.wiring.projectors.clone() {
            tasks.push(projector.spawn(&commands, self.wiring.projectors.len()));
        }
        let gates = self.wiring.tables.iter().map(|table| table.gate.clone());
        commands.admission.throttle.set_gates(gates.collect());
        for projector in self.table_projectors {
            tasks.push(host.spawn_thread("table", Box::pin(projector.run(commands.clone()))));
        }
        let table_watch = TableWatch::new(commands.clone(), self.wiring.tables.clone());
        tasks.extend(table_watch.spawn());
        tasks.extend(self.subscriptions.start(&commands, now));
        let leases = Leases::new(scheduler.clone());
        tasks.push(host.spawn("leases", Box::pin(leases.clone().run())));
        tracing::info!(target: LOG_TARGET, node = %name, log = journal.guarantees().log, "started");
        let node = Arc::new(NodeInner {
            context,
            backups: BackupMaker::new(commands.clone(), metrics.clone(), view_copies.clone()),
            view_copies,
            peer_effects: PeerEffects::new(commands.clone()),
            gauges: Gauges::new(&metrics),
            registry,
            remote_handlers,
            remote_commands: self.remote,
            views: self.views,
            commands,
            projections: Projections(self.wiring.projectors),
            tables: Tables(self.wiring.tables),
            table_watch,
            dependencies: self.wiring.dependencies,
            inventory: self.wiring.inventory,
            portable: self.portable,
            modules: self.modules,
            outlines: self.outlines,
            settings: self.settings,
            subscriptions: self.subscriptions,
            leases,
            scheduler,
            applications: self.applications,
            metrics,
            checks: self.checks,
            responder: ResponderSlot::default(),
            tasks: Mutex::new(tasks),
            endpoint: OnceLock::new(),
            data_dir: OnceLock::new(),
            listener,
            routes: RouteRecords::default(),
            signals: Mutex::default(),
        });
        self.wiring.node.set(&node);
        self.wiring.running.set(&(node.clone() as Arc<dyn Running>));
        if let Some(peers) = &node.commands.node.peers {
            peers.serve(Arc::new(PeerRequestHandler(Arc::downgrade(&node))));
        }
        Node(node)
    }
}
