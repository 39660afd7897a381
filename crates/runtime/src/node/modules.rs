//! Reports the health of each module of a program.
//!
//! A module is a named group of services. The builder notes which subscribers, views and outside systems belong to each
//! module. When the subscriber `charge` fails, the health can then say that the module `billing` is degraded.

use std::collections::{BTreeSet, HashSet};

use crate::{Finding, FindingCode, Node, Wiring};

/// The status of a [module](crate::Builder::module).
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ModuleStatus {
    /// The name of the module.
    pub name: &'static str,
    /// The parts of the module that have a problem, such as ``subscriber `charge` ``. [`Node::health`] has the details.
    pub degraded: Vec<String>,
}

/// The names of the parts of a module.
pub(crate) struct ModuleParts {
    pub(crate) name: &'static str,
    subscribers: BTreeSet<&'static str>,
    /// The projections and the tables. A view that several modules read belongs to the first of these modules.
    projections: BTreeSet<&'static str>,
    /// The outside systems that the module calls. One system may belong to several modules.
    dependencies: BTreeSet<&'static str>,
}

impl ModuleParts {
    /// Collects all subscribers and views that the builder has so far, and the outside systems that services have
    /// requested since the previous call.
    ///
    /// The builder calls this before and after it adds a module, and takes the [difference](Self::without).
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

    /// Removes the subscribers and views that existed `before` the module was added.
    pub(crate) fn without(self, before: &Self) -> Self {
        Self {
            subscribers: self.subscribers.difference(&before.subscribers).copied().collect(),
            projections: self.projections.difference(&before.projections).copied().collect(),
            ..self
        }
    }

    /// The status of this module on `node`.
    pub(crate) fn status(&self, node: &Node) -> ModuleStatus {
        let mut degraded = Vec::new();
        for projection in node.projections() {
            if self.projections.contains(projection.name) && projection.quarantined.is_some() {
                degraded.push(format!("projection `{}`", projection.name));
            }
        }
        for subscriber in node.subscribers() {
            if self.subscribers.contains(subscriber.name) && !subscriber.warnings().is_empty() {
                degraded.push(format!("subscriber `{}`", subscriber.name));
            }
        }
        for name in self.dependencies.iter() {
            if node.0.dependencies.is_degraded(name) {
                degraded.push(format!("the calls of `{name}`"));
            }
        }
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
