//! Finds the layers that wrap nothing, and reports each as the finding `layer-unused`.
//!
//! A layer wraps only the services that are added after it, so the layer in `.service(…).layer(…)` never runs. This
//! mistake is easy to make, since tower and axum have the opposite order.

use std::any::type_name;

use crate::{Finding, FindingCode};

/// Tracks which layers of one builder or module wrap nothing so far. A layer is known by the name of its type.
#[derive(Debug, Default)]
pub(super) struct UnusedLayers {
    /// True once a service, or anything else that layers wrap, has been added.
    ///
    /// Layers that are added before then are never reported. A program may give the same layers to all its nodes, even
    /// to those that have no services.
    has_services: bool,
    /// The edge layers (added by `.edge(…)`) that wrap nothing so far.
    edge_layers: Vec<&'static str>,
    /// The handler layers (added by `.layer(…)`) that wrap nothing so far.
    handler_layers: Vec<&'static str>,
    /// The layers that wrapped nothing when their module ended. They stay unused, since the layers of a module do not
    /// apply outside it.
    module_layers: Vec<&'static str>,
}

impl UnusedLayers {
    pub(super) fn add_edge_layer<L>(&mut self) {
        if self.has_services {
            self.edge_layers.push(type_name::<L>());
        }
    }

    pub(super) fn add_handler_layer<L>(&mut self) {
        if self.has_services {
            self.handler_layers.push(type_name::<L>());
        }
    }

    /// Marks all edge layers so far as used, because something that they wrap was added, such as an import.
    pub(super) fn use_edge_layers(&mut self) {
        self.has_services = true;
        self.edge_layers.clear();
    }

    /// Marks all handler layers so far as used, because something that they wrap was added, such as a subscriber.
    pub(super) fn use_handler_layers(&mut self) {
        self.has_services = true;
        self.handler_layers.clear();
    }

    /// Marks all layers so far as used, because a service was added.
    pub(super) fn add_service(&mut self) {
        self.use_edge_layers();
        self.use_handler_layers();
    }

    /// Takes over the unused layers of a finished module. If the module has services, this builder's layers wrap them,
    /// and so count as used.
    pub(super) fn add_module(&mut self, module: Self) {
        if module.has_services {
            self.add_service();
        }
        self.module_layers.extend(module.names());
    }

    /// Returns one finding for each layer that wraps nothing.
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

    /// The type names of all unused layers.
    fn names(self) -> impl Iterator<Item = &'static str> {
        [self.edge_layers, self.handler_layers, self.module_layers].into_iter().flatten()
    }
}
