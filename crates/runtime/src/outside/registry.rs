use std::sync::Arc;

use catga_core::sorted::{VecMap, VecSet};

use super::dependency::Dependency;
use super::metrics::MetricFamilies;
use crate::Finding;
use crate::StartFault;
use crate::base::context::NodeContext;
use crate::base::metrics::Metrics;

/// The systems that a node calls, by name.
#[derive(Default)]
pub(crate) struct Dependencies {
    all: VecMap<&'static str, Arc<Dependency>>,
    /// The names that the services of the current module have asked for.
    requested: VecSet<&'static str>,
    metrics: MetricFamilies,
}

impl Dependencies {
    pub(super) fn named(&mut self, name: &'static str) -> Arc<Dependency> {
        self.requested.insert(name);
        let new = || Arc::new(Dependency::new(name, self.metrics.of(name)));
        self.all.entry(name).or_insert_with(new).clone()
    }

    /// Adds a fault for each setting to which two guards of one name have given different values.
    pub(crate) fn check(&self, faults: &mut Vec<StartFault>) {
        for (name, dependency) in &self.all {
            faults.extend(dependency.take_conflicts().into_iter().map(|setting| {
                let why = format!(
                    "guards with this name share their settings, but set different values with `.{setting}(…)`; \
                     set it once, or give the guards different names"
                );
                StartFault::BadOption { option: "outside", value: (*name).to_owned(), why }
            }));
        }
    }

    pub(crate) fn start(&self, node: &Arc<NodeContext>, metrics: &Metrics) {
        self.all.values().for_each(|dependency| dependency.start(node));
        if !self.all.is_empty() {
            metrics.register(|registry| self.metrics.register(registry));
        }
    }

    pub(crate) fn take_requested(&mut self) -> VecSet<&'static str> {
        std::mem::take(&mut self.requested)
    }

    pub(crate) fn is_degraded(&self, name: &str) -> bool {
        self.all.get(name).is_some_and(|dependency| !dependency.warnings().is_empty())
    }

    pub(crate) fn warnings(&self) -> impl Iterator<Item = Finding> {
        self.all.values().flat_map(|dependency| dependency.warnings())
    }
}
