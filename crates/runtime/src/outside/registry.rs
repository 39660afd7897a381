//! The external systems of one node.
//!
//! A service calls an external system through a named *guard*. While the node is built, each guard looks its name up
//! here, so that all guards named "bank" get the same [`Dependency`]. The start then checks their settings for
//! conflicts, and the node's health reads their findings.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::dependency::Dependency;
use super::metrics::MetricFamilies;
use crate::Finding;
use crate::StartFault;
use crate::base::context::NodeContext;
use crate::base::metrics::Metrics;

/// The external systems that a node calls, by name.
#[derive(Default)]
pub(crate) struct Dependencies {
    all: BTreeMap<&'static str, Arc<Dependency>>,
    /// The names that services have asked for since the last [`take_requested`](Self::take_requested).
    requested: BTreeSet<&'static str>,
    metrics: MetricFamilies,
}

impl Dependencies {
    /// Returns the state of the system `name`, and creates it for the first guard with that name.
    pub(super) fn named(&mut self, name: &'static str) -> Arc<Dependency> {
        self.requested.insert(name);
        let create = || Dependency::new(name, self.metrics.of_system(name));
        self.all.entry(name).or_insert_with(create).clone()
    }

    /// Adds a fault for each conflicting setting, such as two guards named "bank" with different rates.
    pub(crate) fn check(&self, faults: &mut Vec<StartFault>) {
        for (name, dependency) in &self.all {
            for setting in dependency.take_conflicts() {
                let why = format!(
                    "guards with this name share their settings, but set different values with `.{setting}(…)`; \
                     set it once, or give the guards different names"
                );
                let value = (*name).to_owned();
                faults.push(StartFault::BadOption { option: "outside", value, why });
            }
        }
    }

    /// Connects all systems to the starting `node`. A node that calls no system registers none of these metrics.
    pub(crate) fn start(&self, node: &Arc<NodeContext>, metrics: &Metrics) {
        for dependency in self.all.values() {
            dependency.start(node);
        }
        if !self.all.is_empty() {
            metrics.register(|registry| self.metrics.register(registry));
        }
    }

    /// Returns the names that services have asked for, and clears that list. The builder uses this to learn which
    /// systems each module of the program calls.
    pub(crate) fn take_requested(&mut self) -> BTreeSet<&'static str> {
        std::mem::take(&mut self.requested)
    }

    /// True if the system `name` has a finding: its circuit breaker is open, or its queue is nearly full.
    pub(crate) fn is_degraded(&self, name: &str) -> bool {
        self.all.get(name).is_some_and(|dependency| !dependency.warnings().is_empty())
    }

    /// The findings of all systems, for the health of the node.
    pub(crate) fn warnings(&self) -> impl Iterator<Item = Finding> {
        self.all.values().flat_map(|dependency| dependency.warnings())
    }
}
