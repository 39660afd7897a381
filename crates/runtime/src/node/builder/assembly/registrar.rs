//! Adds the handlers and subscribers of one service to the [`Assembly`].
//!
//! `#[service]` generates `Service::register`, which calls the [`Registrar`] once for each method of the service. The
//! kind of a handler decides where its layers run, and when it can be registered:
//!
//! | handler | layers | registered |
//! |---|---|---|
//! | with a `Tx` | edge layers around the call, handler layers around each attempt | once the journal is open |
//! | plain | all layers around the call | at once |
//! | saga | all layers around the call | once the scheduler exists |

use std::any::TypeId;
use std::sync::Arc;

use catga_vocabulary::{
    AlikeVariants, Durable, Format, Handle, Journalled, Layer, Message, Plain, PlainDispatch,
    Registrar, Request, Service, Stack, Subscriber,
};

use super::Assembly;
use super::current_views::WithCurrentViews;
use super::timed_dispatch::TimedDispatch;
use crate::StartFault;
use crate::applications::is_command;
use crate::applications::shards::passed_work::UnlessPassedWork;
use crate::command::durable::{
    CommandPath, CommandVersions, DurableDispatch, LayeredService, UntypedDispatch,
};
use crate::command::read_models::Views;
use crate::sagas::SagaDispatch;
use crate::sagas::operators::outlines::SagaOutline;

/// Registers the handlers and subscribers of one service.
pub(super) struct ServiceRegistrar<'a, S, E, H> {
    pub(super) assembly: &'a mut Assembly,
    pub(super) service: Arc<S>,
    pub(super) edge_layers: Arc<E>,
    pub(super) handler_layers: Arc<H>,
    /// The edge layers around the handler layers, for handlers that run once per call.
    pub(super) all_layers: Arc<Stack<Arc<E>, Arc<H>>>,
    /// The views that the service reads.
    pub(super) views: Views,
    /// The index in `assembly.subscriptions` at which the subscriptions of this service begin.
    pub(super) first_subscription: usize,
}

impl<S: Service, E: Layer, H: Layer> ServiceRegistrar<'_, S, E, H> {
    /// Makes this service the handler of `M`. Adds a fault and returns false if `M` already has a handler.
    ///
    /// `handler_kind` is the word by which the inventory describes the handler, such as `saga`.
    fn claim<M: Request>(&mut self, handler_kind: &'static str) -> bool {
        let assembly = &mut *self.assembly;
        assembly.wiring.claim_name_of::<M>();
        if let Some(first) = assembly.handled_by.insert(TypeId::of::<M>(), S::NAME) {
            let services = [first, S::NAME];
            let fault = StartFault::TwoHandlers { message: <M as Message>::NAME, services };
            assembly.wiring.faults.push(fault);
            return false;
        }

        assembly.wiring.inventory.add_request::<M>(handler_kind, Some(S::NAME));
        assembly.views.insert(TypeId::of::<M>(), self.views.clone());
        true
    }
}

/// Adds a fault if the command `M`, its reply or its rejection would read one variant of an enum as another.
fn refuse_alike_variants<M: Request>(faults: &mut Vec<StartFault>) {
    let parts = [
        ("command", AlikeVariants::of::<M>()),
        ("reply", AlikeVariants::of::<M::Reply>()),
        ("rejection", AlikeVariants::of::<M::Error>()),
    ];
    for (part, found) in parts {
        faults.extend(StartFault::alike_variants(M::NAME, part, found));
    }
}

impl<S: Service, E: Layer, H: Layer> Registrar<S> for ServiceRegistrar<'_, S, E, H> {
    fn durable<M>(&mut self)
    where
        M: Request,
        S: Handle<M, Scope = Durable>,
    {
        if !self.claim::<M>("transaction") {
            return;
        }

        let service = Arc::new(LayeredService {
            service: self.service.clone(),
            layers: self.handler_layers.clone(),
        });
        let edge = self.edge_layers.clone();
        let views = self.views.clone();
        refuse_alike_variants::<M>(&mut self.assembly.wiring.faults);
        self.assembly.catalog.add_durable::<M>();

        self.assembly.durable.push(Box::new(move |registry, remote, joined, commands, metrics| {
            let path = CommandPath::new(CommandVersions::of::<M>(), views, commands, metrics);
            // Peers and work items call the handler without the edge layers, which wrap only the calls made on this
            // node.
            UntypedDispatch::new::<M, S, H>(path.clone(), service.clone()).register(remote, joined);
            registry.insert::<M>(DurableDispatch { path, service, edge });
        }));
    }

    fn plain<M>(&mut self)
    where
        M: Request,
        S: Handle<M, Scope = Plain>,
    {
        if !self.claim::<M>("plain") {
            return;
        }

        let profiler = self.assembly.profiler.clone();
        let layers = Stack::new(profiler.plain_metrics.meter(M::NAME), self.all_layers.clone());
        let handler = PlainDispatch::new(self.service.clone(), Arc::new(layers));
        self.assembly.registry.insert::<M>(TimedDispatch { handler, profiler });

        // A work item can also run a command, but must skip the edge layers. So add a second dispatch without them to
        // the catalog, where items look up their handlers. The condition is constant, so that this code is not
        // generated for queries.
        if const { is_command::<M>() } {
            let meter = self.assembly.profiler.plain_metrics.meter(M::NAME);
            let layers = Stack::new(meter, self.handler_layers.clone());
            let handler = PlainDispatch::new(self.service.clone(), Arc::new(layers));
            let handler = TimedDispatch { handler, profiler: self.assembly.profiler.clone() };
            refuse_alike_variants::<M>(&mut self.assembly.wiring.faults);
            let handler = WithCurrentViews::<M> {
                handler: Box::new(handler),
                views: self.views.clone(),
                node: self.assembly.wiring.running.clone(),
            };
            self.assembly.catalog.add_plain::<M>(handler, self.views.clone());

            if self.views.has_projection {
                let views = self.views.clone();
                let node = self.assembly.wiring.running.clone();
                self.assembly.projection_readers.push(Box::new(move |registry| {
                    if let Some(handler) = registry.remove::<M>() {
                        registry.insert::<M>(WithCurrentViews { handler, views, node });
                    }
                }));
            }
        }
    }

    fn saga<M, F>(&mut self)
    where
        M: Request,
        F: Format,
        S: Handle<M, Scope = Journalled<F>>,
    {
        if !self.claim::<M>("saga") {
            return;
        }

        refuse_alike_variants::<M>(&mut self.assembly.wiring.faults);
        self.assembly.outlines.push(SagaOutline { command: M::NAME, service: S::NAME, json: None });
        self.assembly.catalog.add_saga::<M, F, S>(self.service.clone(), self.views.clone());

        let layers = self.all_layers.clone();
        let views = self.views.clone();
        self.assembly.sagas.push(Box::new(move |registry, scheduling, metrics| {
            let sagas = scheduling.sagas.clone();
            let metrics = metrics.handler(M::NAME).of_saga();

            // A saga that a work item (a job or a parent saga) starts must skip all layers. An item from another shard
            // arrives through this dispatch, so the layers need the wrapper `UnlessPassedWork`, which skips them for
            // such an item. The edge layers have that wrapper already. Add it here only if there are handler layers
            // too, that is, if `H` is not zero-sized.
            if const { size_of::<H>() == 0 } {
                registry.insert::<M>(SagaDispatch { sagas, layers, views, metrics });
            } else {
                let layers = Arc::new(UnlessPassedWork(layers));
                registry.insert::<M>(SagaDispatch { sagas, layers, views, metrics });
            }
        }));
    }

    fn outline(&mut self, json: &'static str) {
        if let Some(saga) = self.assembly.outlines.last_mut() {
            saga.json = Some(json);
        }
    }

    fn subscriber<T: Subscriber>(&mut self, make: fn(Arc<S>) -> T) {
        let subscriber = make(self.service.clone());
        let layers = self.handler_layers.clone();
        let views = self.views.clone();
        self.assembly.add_subscriber(subscriber, layers, views, self.first_subscription);
    }
}
