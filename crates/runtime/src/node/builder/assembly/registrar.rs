use std::any::TypeId;
use std::sync::Arc;

use catga_core::{
    Durable, Format, Handle, Journalled, Kind, Layer, Message, Plain, PlainDispatch, Registrar,
    Request, Service, Stack, Subscriber,
};

use super::Assembly;
use super::timed_dispatch::TimedDispatch;
use crate::StartFault;
use crate::applications::shards::passed_job::UnlessPassedJob;
use crate::command::durable::{
    CommandPath, CommandVersions, DurableDispatch, LayeredService, UntypedDispatch,
};
use crate::command::views::Views;
use crate::sagas::SagaDispatch;
use crate::sagas::operators::outlines::SagaOutline;

/// Registers the handlers and subscribers of one service.
pub(super) struct ServiceRegistrar<'a, S, E, H> {
    pub(super) assembly: &'a mut Assembly,
    pub(super) service: Arc<S>,
    pub(super) edge: Arc<E>,
    pub(super) handlers: Arc<H>,
    /// The edge and handler layers combined, for handlers that run once per call.
    pub(super) layers: Arc<Stack<Arc<E>, Arc<H>>>,
    pub(super) views: Views,
    /// The number of subscriptions before those of this service.
    pub(super) foreign: usize,
}

impl<S: Service, E: Layer, H: Layer> ServiceRegistrar<'_, S, E, H> {
    /// Claims `M` for this service. Returns false if another service handles it.
    fn claim<M: Request>(&mut self, handler: &'static str) -> bool {
        let assembly = &mut *self.assembly;
        assembly.wiring.name::<M>();
        if let Some(first) = assembly.handled.insert(TypeId::of::<M>(), S::NAME) {
            let services = [first, S::NAME];
            let fault = StartFault::TwoHandlers { message: <M as Message>::NAME, services };
            assembly.wiring.faults.push(fault);
            return false;
        }
        assembly.wiring.inventory.add_request::<M>(handler, Some(S::NAME));
        assembly.views.insert(TypeId::of::<M>(), self.views.clone());
        true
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
            layers: self.handlers.clone(),
        });
        let edge = self.edge.clone();
        let views = self.views.clone();
        self.assembly.wiring.name_collisions.ambiguous.add_command::<M>();
        self.assembly.catalog.add_durable::<M>();
        self.assembly.durable.push(Box::new(move |registry, remote, joined, commands, metrics| {
            let path = CommandPath::new(CommandVersions::of::<M>(), views, commands, metrics);
            UntypedDispatch::new::<M, S, H>(path.clone(), service.clone()).register(remote, joined);
            registry.insert::<M>(DurableDispatch { path, service, edge });
        }));
    }

    fn plain<M>(&mut self)
    where
        M: Request,
        S: Handle<M, Scope = Plain>,
    {
        if self.claim::<M>("plain") {
            let handler = PlainDispatch::new(self.service.clone(), self.layers.clone());
            let profiler = self.assembly.profiler.clone();
            self.assembly.registry.insert::<M>(TimedDispatch { handler, profiler });
            // Constant, so that no such code is generated for queries.
            if const { matches!(M::Kind::WORD.as_bytes(), b"command") } {
                let handler = PlainDispatch::new(self.service.clone(), self.handlers.clone());
                let handler = TimedDispatch { handler, profiler: self.assembly.profiler.clone() };
                self.assembly.wiring.name_collisions.ambiguous.add_command::<M>();
                self.assembly.catalog.add_plain::<M>(handler, self.views.clone());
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
        self.assembly.wiring.name_collisions.ambiguous.add_command::<M>();
        self.assembly.outlines.push(SagaOutline { command: M::NAME, service: S::NAME, json: None });
        self.assembly.catalog.add_saga::<M, F, S>(self.service.clone(), self.views.clone());
        let layers = self.layers.clone();
        let views = self.views.clone();
        self.assembly.sagas.push(Box::new(move |registry, jobs, metrics| {
            let sagas = jobs.sagas.clone();
            let metrics = metrics.handler(M::NAME).of_saga();
            if const { size_of::<H>() == 0 } {
                registry.insert::<M>(SagaDispatch { sagas, layers, views, metrics });
            } else {
                // No layer at all wraps the saga of a send or of a parent.
                let layers = Arc::new(UnlessPassedJob(layers));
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
        let layers = self.handlers.clone();
        let views = self.views.clone();
        self.assembly.add_subscriber(subscriber, layers, views, self.foreign);
    }
}
