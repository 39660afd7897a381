//! [`Assembly`], which collects the services, handlers and subscribers of a node before its journal is open.
//!
//! Most handlers need parts that exist only once the journal is open, such as the command path or the scheduler. For
//! each of these handlers the assembly stores a closure, which `node/start/assemble.rs` later calls with those parts. A
//! configuration error stops nothing here: it is added to `wiring.faults`, so that the start can report all errors.
//!
//! - [`registrar`] adds the handlers and subscribers of one service.
//! - [`current_views`] delays a command without a `Tx` until the projections of its service are current.
//! - [`timed_dispatch`] lets the profiler time the handlers that take no `Tx`.

mod current_views;
mod registrar;
mod timed_dispatch;

use std::any::{TypeId, type_name};
use std::collections::{BTreeSet, HashMap, HashSet};
use std::sync::Arc;

use catga_config::Settings;
use catga_vocabulary::{
    Each, Event, Layer, Message, PersonCipher, Registry, Request, Scope, Service, Stack, Subscriber,
};

use self::registrar::ServiceRegistrar;
use crate::applications::Applications;
use crate::applications::shards::identity::ShardStart;
use crate::applications::shards::passed_work::UnlessPassedWork;
use crate::base::context::NodeContext;
use crate::base::copied_streams::CopiedStreams;
use crate::base::metrics::Metrics;
use crate::base::telemetry::Profiler;
use crate::command::Commands;
use crate::command::balance::Announcement;
use crate::command::catalog::{Catalog, Handler, JoinedHandlers};
use crate::command::durable::CommandVersions;
use crate::command::forward::RemoteHandlers;
use crate::command::read_models::Views;
use crate::command::releases::Release;
use crate::command::releases::catalog::Declarations;
use crate::history::event_lines::PortableEvents;
use crate::jobs::schedules::CheckedSchedule;
use crate::leases::singleton::Singleton;
use crate::node::health::checks::Checks;
use crate::node::modules::ModuleParts;
use crate::node::remote_dispatch::RemoteDispatch;
use crate::node::scheduling::Scheduling;
use crate::read_models::tables::TableProjector;
use crate::subscribers::{Subscription, Subscriptions, TimeLimited};
use crate::{Inbox, SagaHook, StartFault, Wiring};

/// Constructs a service, or returns the reason why it cannot.
///
/// The closure is boxed, so that the code that registers a service is compiled for each type of service, and not for
/// each closure that constructs one.
pub(super) type MakeService<S> = Box<dyn FnOnce(&mut Wiring) -> Result<Arc<S>, String> + Send>;

/// The parts of a node before its journal is open.
#[derive(Default)]
pub(crate) struct Assembly {
    /// The views, tables and other dependencies of the services, and all configuration errors so far.
    pub(crate) wiring: Wiring,
    /// For each message type, the name of the service that handles it. A remote or an imported message has a
    /// placeholder instead, such as "another node".
    pub(super) handled_by: HashMap<TypeId, &'static str>,
    /// For each message type, the views that its service reads.
    pub(crate) views: HashMap<TypeId, Views>,
    pub(crate) modules: Vec<ModuleParts>,
    /// The settings from the node's configuration; `None` without a configuration.
    pub(crate) settings: Option<Arc<Settings>>,
    pub(crate) has_layers: bool,
    pub(crate) has_edge_layers: bool,
    /// The names that subscribers and bridges have claimed, including the past names of renamed subscribers.
    pub(super) subscriber_names: HashSet<&'static str>,
    /// The subscribers of recorded events, and the bridges.
    pub(crate) subscriptions: Subscriptions,
    /// The handler of each message type. Until the journal is open, it has only the plain handlers, that is, those that
    /// take no `Tx` and are not sagas.
    pub(crate) registry: Registry,
    /// Makes each command without a `Tx` wait for the projections of its service. The start applies and removes these
    /// wrappers only if the projections may lag on this node.
    pub(crate) projection_readers: Vec<WrapHandler>,
    /// How many services the builder has added.
    pub(crate) service_count: usize,
    /// Registers the handlers that take a `Tx`, once the journal is open.
    pub(crate) durable: Vec<RegisterDurable>,
    /// Registers the sagas and all else that needs the scheduler, once the scheduler exists.
    pub(crate) sagas: Vec<RegisterSaga>,
    /// The structure of each saga's function, which the dashboard draws as a diagram.
    pub(crate) outlines: Vec<crate::SagaOutline>,
    /// Registers the subscribers of ephemeral events, once the node has its context.
    pub(crate) ephemeral: Vec<RegisterEphemeral>,
    /// The commands whose handlers are on other nodes.
    pub(crate) remote: Vec<&'static str>,
    /// The commands by name, for the work items that run a stored command.
    pub(crate) catalog: Catalog,
    pub(crate) schedules: Vec<CheckedSchedule>,
    pub(crate) singletons: Vec<Singleton>,
    /// Lets a test inject faults into sagas.
    pub(crate) saga_hook: Option<Arc<dyn SagaHook>>,
    /// The projectors that write events into the tables. Empty until the tables' databases are open.
    pub(crate) table_projectors: Vec<TableProjector>,
    pub(crate) person_cipher: Option<Arc<dyn PersonCipher>>,
    pub(crate) person_ids_are_global: bool,
    /// The health checks of the node.
    pub(crate) checks: Checks,
    /// The imports and the exports.
    pub(crate) applications: Applications,
    /// The work that a shard adds to the start of the node; `None` if the application is not a shard.
    pub(crate) shard: Option<Arc<dyn ShardStart>>,
    /// The streams that are copies from other applications, or belong to other shards.
    pub(crate) copied: CopiedStreams,
    /// The events that can be imported and exported as JSON lines.
    pub(crate) portable: Option<PortableEvents>,
    pub(crate) profiler: Arc<Profiler>,
}

/// Registers a handler that takes a `Tx` in three places: in `Registry` for calls on this node, in `RemoteHandlers` for
/// commands that peers forward, and in `JoinedHandlers` for work items.
type RegisterDurable = Box<
    dyn FnOnce(&mut Registry, &mut RemoteHandlers, &mut JoinedHandlers, &Arc<Commands>, &Metrics)
        + Send,
>;

/// Replaces a registered handler by one that wraps it.
type WrapHandler = Box<dyn FnOnce(&mut Registry) + Send>;

/// Registers a saga, a remote command or an imported message. All three need the scheduler.
type RegisterSaga = Box<dyn FnOnce(&mut Registry, &Scheduling, &Metrics) + Send>;

/// Registers a subscriber of ephemeral events.
type RegisterEphemeral = Box<dyn FnOnce(&mut Registry, &NodeContext) + Send>;

impl Assembly {
    /// Constructs a service, and adds its handlers and subscribers inside the given layers.
    pub(super) fn add_service<S: Service, E: Layer, H: Layer>(
        &mut self,
        make: MakeService<S>,
        edge_layers: Arc<E>,
        handler_layers: Arc<H>,
    ) {
        // Wrap the edge layers in `UnlessPassedWork`, so that a work item from another shard skips them as a local item
        // does. Without edge layers, `E` is zero-sized and needs no wrapper. The condition is constant, so the
        // wrapper's code is then not even generated.
        if const { size_of::<E>() == 0 } {
            self.make_and_register(make, edge_layers, handler_layers);
        } else {
            self.make_and_register(make, Arc::new(UnlessPassedWork(edge_layers)), handler_layers);
        }
    }

    fn make_and_register<S: Service, E: Layer, H: Layer>(
        &mut self,
        make: MakeService<S>,
        edge_layers: Arc<E>,
        handler_layers: Arc<H>,
    ) {
        self.service_count += 1;
        let made = make(&mut self.wiring);
        self.wiring.dependencies.check(&mut self.wiring.faults);
        // Take the views that the constructor has asked for, even if it has failed. Otherwise they would count as views
        // of the next service.
        let views = self.wiring.reach.take_views();

        match made {
            Ok(service) => S::register(&mut ServiceRegistrar {
                first_subscription: self.subscriptions.all().len(),
                assembly: self,
                service,
                all_layers: Arc::new(Stack::new(edge_layers.clone(), handler_layers.clone())),
                edge_layers,
                handler_layers,
                views,
            }),
            Err(reason) => {
                let fault = StartFault::ServiceFailed { service: type_name::<S>(), reason };
                self.wiring.faults.push(fault);
            }
        }
    }

    /// Adds a subscriber of one type of event.
    ///
    /// The entries of `subscriptions` from the index `first_of_service` on belong to the same service as this
    /// subscriber. All earlier entries belong to other services.
    pub(super) fn add_subscriber<T: Subscriber, L: Layer>(
        &mut self,
        subscriber: T,
        layers: Arc<L>,
        views: Views,
        first_of_service: usize,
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

        self.wiring.claim_name_of::<T::Event>();
        self.wiring.schemas.add::<T::Event>();
        self.wiring.declared.add::<T::Event>();
        self.wiring.inventory.reader("subscriber", T::NAME).add::<T::Event>();

        // Reserve the subscriber's name here only for an ephemeral event. For a recorded event, several methods may
        // share one name, so `add_subscriber_method` reserves it.
        if <T::Event as Event>::EPHEMERAL {
            self.claim_subscriber_name(T::NAME);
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
            (false, _) => {
                let method = Subscription::new(subscriber, layers, views);
                self.add_subscriber_method(method, first_of_service);
            }
        }
    }

    /// Adds one method of a subscriber of recorded events.
    ///
    /// The methods of one service that have the same subscriber name form one subscription. So `method` joins an
    /// earlier subscription of its service if the names match, and otherwise becomes a new subscription.
    fn add_subscriber_method(&mut self, method: Subscription, first_of_service: usize) {
        let name = method.name();
        let mut unclaimed_names = method.cursor_names();
        if let Some(subscription) = self.subscriptions.find_mut(name, first_of_service) {
            unclaimed_names.retain(|name| !subscription.cursor_names().contains(name));
            if let Err(reason) = subscription.add_methods(method) {
                self.wiring.faults.push(StartFault::SubscriberMethods { name, reason });
            }
        } else {
            self.subscriptions.push(method);
        }

        for name in unclaimed_names {
            self.claim_subscriber_name(name);
        }
    }

    /// Reserves `name` for one subscriber or bridge. Adds a fault if the name is already taken.
    pub(super) fn claim_subscriber_name(&mut self, name: &'static str) {
        if !self.subscriber_names.insert(name) {
            self.wiring.faults.push(StartFault::TwoSubscribers { name });
        }
    }

    /// Adds a command whose handler is on other nodes. Does nothing if this node already has a handler for the command,
    /// so call this after all services are added.
    pub(super) fn add_remote<M: Request, E: Layer>(&mut self, edge: Arc<E>) {
        if self.handled_by.contains_key(&TypeId::of::<M>()) {
            return;
        }

        self.wiring.claim_name_of::<M>();
        self.handled_by.insert(TypeId::of::<M>(), "another node");
        self.remote.push(M::NAME);
        self.wiring.inventory.add_request::<M>("remote", None);

        // A command is answered once the views of its service show its events. `M` has no service on this node, so wait
        // for all views instead.
        let views = self.wiring.all_views();
        self.sagas.push(Box::new(move |registry, scheduling, metrics| {
            let sagas = scheduling.sagas.clone();
            let metrics = metrics.handler(M::NAME);
            let versions = CommandVersions::of::<M>();
            registry.insert::<M>(RemoteDispatch { sagas, edge, views, versions, metrics });
        }));
    }

    /// Lists the commands, schedules and subscribers that the node can run. A balanced node announces this list to its
    /// peers.
    pub(crate) fn announcement(&self) -> Announcement {
        let mut announcement = Announcement::default();
        for (name, handler) in self.catalog.handlers() {
            let names = match handler {
                Handler::Durable => &mut announcement.durable,
                Handler::Plain(_) | Handler::Imported(_) => &mut announcement.plain,
                Handler::Saga(_) => &mut announcement.sagas,
            };
            names.push(name.to_owned());
        }

        // The names are sorted, since peers look them up by binary search.
        announcement.schedules.extend(self.schedules.iter().map(|schedule| schedule.name.clone()));
        announcement.schedules.sort();
        let subscribers = self.subscriptions.cluster_wide_names();
        announcement.subscribers.extend(subscribers.map(ToOwned::to_owned));
        announcement.subscribers.sort();
        announcement
    }

    /// What the program declares about the values that it stores.
    pub(crate) fn declarations(&self) -> Declarations {
        let inventory = &self.wiring.inventory;
        let mut parts = BTreeSet::new();
        for (name, request) in &inventory.requests {
            if !matches!(request.handler, "remote" | "import") {
                parts.insert(format!("handler/{name}"));
            }
        }
        for (kind, name) in inventory.events.values().flat_map(|event| &event.readers) {
            parts.insert(format!("{kind}/{name}"));
        }
        self.wiring.declared.complete(parts, self.catalog.answer_types().collect())
    }

    /// Describes the release that this node runs: its event types, and its commands whose handlers take a `Tx`.
    pub(crate) fn release(&self) -> Release {
        self.wiring.schemas.release(self.announcement().durable)
    }

    /// Checks and adds an inbox. Call this after all services are added, since the check looks up the handlers of the
    /// inbox's commands.
    pub(super) fn add_inbox(&mut self, inbox: Inbox) {
        for command in inbox.messages() {
            self.wiring.claim_name(command);
        }
        inbox.check(&mut self.wiring.faults, &self.catalog);
        self.claim_bridge_name(inbox.name);
        self.wiring.declared.inboxes.extend(inbox.versions());
        self.subscriptions.push(Subscription::of_inbox(inbox));
    }

    /// Reserves the name of a bridge. Adds a fault if the name is blank, or if a subscriber or another bridge has it.
    pub(super) fn claim_bridge_name(&mut self, name: &'static str) {
        if name.trim().is_empty() {
            let reason = "it needs a name, under which the journal stores its progress".to_owned();
            self.wiring.faults.push(StartFault::Bridge { name, reason });
        }
        self.claim_subscriber_name(name);
    }
}
