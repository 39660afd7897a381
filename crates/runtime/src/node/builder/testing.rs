use std::convert::Infallible;
use std::sync::Arc;

use catga_core::{Layer, Service};

use crate::{Builder, SagaHook, Wiring};

impl<B, E: Layer, H: Layer> Builder<B, E, H> {
    /// For `catga-testkit`: adds a service that the test keeps, and lets `hook` inject faults into all sagas.
    #[doc(hidden)]
    #[must_use]
    pub fn service_under_test<S: Service>(
        mut self,
        make: impl FnOnce(&mut Wiring) -> Arc<S> + Send + 'static,
        hook: Arc<dyn SagaHook>,
    ) -> Self {
        let (edge, handlers) = (self.edge.clone(), self.handlers.clone());
        self.steps.push(Box::new(move |assembly| {
            assembly.saga_hook = Some(hook);
            assembly.add_service(|wiring| Ok::<_, Infallible>(make(wiring)), edge, handlers);
        }));
        self
    }
}
