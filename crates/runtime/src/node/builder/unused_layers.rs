//! Finds layers that wrap nothing, since they were added after all services. Tower and axum have the opposite order.

use std::any::type_name;

use crate::{Finding, FindingCode};

/// Follows the layers and the services of one builder or module.
#[derive(Debug, Default)]
pub(super) struct UnusedLayers {
    /// Layers before any service are not reported: programs share them between nodes, of which some have no services.
    has_services: bool,
    /// The type names of the layers that no service has followed.
    edge: Vec<&'static str>,
    handlers: Vec<&'static str>,
    /// Those at the end of a module, which no later service gets.
    of_modules: Vec<&'static str>,
}

impl UnusedLayers {
    pub(super) fn add_edge<L>(&mut self) {
        self.edge.extend(self.has_services.then(type_name::<L>));
    }

    pub(super) fn add_handler_layer<L>(&mut self) {
        self.handlers.extend(self.has_services.then(type_name::<L>));
    }

    pub(super) fn use_edge(&mut self) {
        self.has_services = true;
        self.edge.clear();
    }

    pub(super) fn use_handler_layers(&mut self) {
        self.has_services = true;
        self.handlers.clear();
    }

    pub(super) fn add_service(&mut self) {
        self.use_edge();
        self.use_handler_layers();
    }

    pub(super) fn add_module(&mut self, module: Self) {
        if module.has_services {
            self.add_service();
        }
        self.of_modules.extend(module.names());
    }

    pub(super) fn findings(self) -> Vec<Finding> {
        let finding = |layer: &str| {
            let message = format!(
                "the layer `{layer}` never runs, since it wraps only the services that are added after it; add it \
                 before them"
            );
            FindingCode::LayerUnused.finding(message).with("layer", layer)
        };
        self.names().map(finding).collect()
    }

    fn names(self) -> impl Iterator<Item = &'static str> {
        [self.edge, self.handlers, self.of_modules].into_iter().flatten()
    }
}
