//! Maps the parts of a node to their modules, for health reports.

use std::collections::HashSet;

use catga_core::sorted::VecSet;

use crate::{Finding, FindingCode};
use crate::{Node, Wiring};

/// The status of a [module](crate::Builder::module).
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ModuleStatus {
    /// The name of the module.
    pub name: &'static str,
    /// Its parts that have a problem, such as ``subscriber `charge` ``. [`Node::health`] has the details.
    pub degraded: Vec<String>,
}

/// The names of the parts of a module.
pub(crate) struct ModuleParts {
    pub(crate) name: &'static str,
    subscribers: VecSet<&'static str>,
    /// Projections and tables. If several modules read one, it belongs to the first module.
    projections: VecSet<&'static str>,
    dependencies: VecSet<&'static str>,
}

impl ModuleParts {
    /// Collects all subscribers and projections so far, and the dependencies requested since the last call.
    pub(crate) fn of(
        name: &'static str,
        subscribers: &HashSet<&'static str>,
        wiring: &mut Wiring,
    ) -> Self {
        let projections = wiring.projectors.iter().map(|projector| projector.name());
        let tables = wiring.tables.iter().map(|table| table.definition.name);
        Self {
            name,
            subscribers: subscribers.iter().copied().collect(),
            projections: projections.chain(tables).collect(),
            dependencies: wiring.dependencies.take_requested(),
        }
    }

    pub(crate) fn without(self, before: &Self) -> Self {
        Self {
            subscribers: self.subscribers.difference(&before.subscribers).copied().collect(),
            projections: self.projections.difference(&before.projections).copied().collect(),
            ..self
        }
    }

    pub(crate) fn status(&self, node: &Node) -> ModuleStatus {
        let projections = node.projections().into_iter();
        let projections = projections
            .filter(|it| self.projections.contains(it.name) && it.quarantined.is_some())
            .map(|it| format!("projection `{}`", it.name));
        let subscribers = node.subscribers().into_iter();
        let subscribers = subscribers
            .filter(|it| self.subscribers.contains(it.name) && !it.warnings().is_empty())
            .map(|it| format!("subscriber `{}`", it.name));
        let dependencies = self.dependencies.iter();
        let dependencies = dependencies
            .filter(|name| node.0.dependencies.is_degraded(name))
            .map(|name| format!("the calls of `{name}`"));
        let degraded = projections.chain(subscribers).chain(dependencies).collect();
        ModuleStatus { name: self.name, degraded }
    }
}

/// Adds one finding for each module that has a degraded part.
pub(crate) fn add_findings(node: &Node, found: &mut Vec<Finding>) {
    for ModuleStatus { name, degraded } in node.modules() {
        if !degraded.is_empty() {
            let message = format!("module `{name}` is degraded: {}", degraded.join(", "));
            found.push(FindingCode::ModuleDegraded.finding(message).with("module", name));
        }
    }
}
