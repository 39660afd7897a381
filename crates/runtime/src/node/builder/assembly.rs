//! Collects the services, handlers and subscribers of a node before its journal is open.

mod registrar;
mod timed_dispatch;

use std::any::{TypeId, type_name};
use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use catga_config::Settings;
use catga_core::sorted::sort;
use catga_core::{
    Each, Event, Layer, Message, PersonCipher, Registry, Request, Scope, Service, Stack, Subscriber,
};

use self::registrar::ServiceRegistrar;
use crate::applications::Applications;
use crate::applications::shards::identity::ShardStart;
use crate::applications::shards::passed_job::UnlessPassedJob;
use crate::base::context::NodeContext;
use crate::base::copied_streams::CopiedStreams;
use crate::base::metrics::Metrics;
use crate::base::telemetry::Profiler;
use crate::command::Commands;
use crate::command::balance::Announcement;
use crate::command::catalog::{Catalog, Handler, JoinedHandlers};
use crate::command::durable::CommandVersions;
use crate::command::forward::RemoteHandlers;
use crate::command::releases::Release;
use crate::command::views::Views;
use crate::history::event_lines::PortableEvents;
use crate::leases::singleton::Singleton;
use crate::node::health::checks::Checks;
use crate::node::jobs::Jobs;
use crate::node::modules::ModuleParts;
use crate::node::remote_dispatch::RemoteDispatch;
use crate::sends::schedules::CheckedSchedule;
use crate::subscribers::{Subscription, Subscriptions, TimeLimited};
use crate::views::tables::TableProjector;
use crate::{SagaHook, StartFault, Wiring};

/// Boxed, so that the registration is compiled for each service, and not for each closure that makes it.
pub(super) type MakeService<S> = Box<dyn FnOnce(&mut Wiring) -> Result<Arc<S>, String> + Send>;

/// The parts of a node before its journal is open.
#[derive(Default)]
pub(crate) struct Assembly {
    pub(crate) wiring: Wiring,
    /// The service that handles each message type.
    pub(super) handled: HashMap<TypeId, &'static str>,
    /// The views that the service of each message type reads.
    pub(crate) views: HashMap<TypeId, Views>,
    pub(crate) modules: Vec<ModuleParts>,
    pub(crate) settings: Option<Arc<Settings>>,
    pub(super) subscribers: HashSet<&'static str>,
    pub(crate) subscriptions: Subscriptions,
    /// The crates that declare the subscribers with `each = "cluster"`.
    subscriber_crates: Vec<&'static str>,
    pub(crate) registry: Registry,
    /// Handlers that are registered once the journal is open.
    pub(crate) durable: Vec<RegisterDurable>,
    pub(crate) sagas: Vec<RegisterSaga>,
    pub(crate) outlines: Vec<crate::SagaOutline>,
    pub(crate) ephemeral: Vec<RegisterEphemeral>,
    /// The commands whose handlers are on other nodes.
    pub(crate) remote: Vec<&'static str>,
    pub(crate) catalog: Catalog,
    pub(crate) schedules: Vec<CheckedSchedule>,
    pub(crate) singletons: Vec<Singleton>,
    pub(crate) saga_hook: Option<Arc<dyn SagaHook>>,
    /// Set once the databases of the tables are open.
    pub(crate) table_projectors: Vec<TableProjector>,
    pub(crate) person_cipher: Option<Arc<dyn PersonCipher>>,
    pub(crate) person_ids_are_global: bool,
    pub(crate) checks: Checks,
    pub(crate) applications: Applications,
    pub(crate) shard: Option<Arc<dyn ShardStart>>,
    pub(crate) copied: CopiedStreams,
    pub(crate) portable: Option<PortableEvents>,
    pub(crate) profiler: Arc<Profiler>,
}

/// Registers a durable handler.
type RegisterDurable = Box<
    dyn FnOnce(&mut Registry, &mut RemoteHandlers, &mut JoinedHandlers, &Arc<Commands>, &Metrics)
        + Send,
>;

/// Registers a saga, a remote command or an imported message. All need the scheduler.
type RegisterSaga = Box<dyn FnOnce(&mut Registry, &Jobs, &Metrics) + Send>;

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
        self.sagas.push(Box::new(move |registry, jobs, metrics| {
            let sagas = jobs.sagas.clone();
            let metrics = metrics.handler(M::NAME);
            let versions = CommandVersions::of::<M>();
            registry.insert::<M>(RemoteDispatch { sagas, edge, views, versions, metrics });
        }));
    }

    /// Lists the commands, schedules and subscribers that the node can run.
    pub(crate) fn announcement(&self, build: Option<u64>) -> Announcement {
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
    pub(crate) fn release(&self) -> Release {
        self.wiring.schemas.release(self.announcement(None).durable)
    }
}
