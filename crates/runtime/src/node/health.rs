//! What a node tells about itself: its health, the state of its views and modules, and its metrics. Each part reports
//! its own findings; this module collects and dates them.

pub(crate) mod balance;
pub(crate) mod checks;
pub(crate) mod disk_space;
pub(crate) mod memory;
pub(crate) mod nearly_full;
pub(crate) mod processor;
mod unstarted;

use std::sync::{Arc, Weak};
use std::time::Duration;

use catga_core::Timestamp;
use catga_host::Host;
use catga_journal::FillLevel;
use catga_telemetry::NodeTracer;
use prometheus_client::registry::Registry;

use self::unstarted::Unstarted;
use crate::base::context::NodeContext;
use crate::base::part::Part;
use crate::node::{Monitoring, NodeInner};
use crate::{Finding, FindingCode, ModuleStatus, Node, NodeState, ProjectionStatus};

/// How often a node checks itself, so that a finding has its start time even if no probe asks.
const CHECK_INTERVAL: Duration = Duration::from_secs(10);

/// The same after [`IDLE_CHECKS`] checks without work. They are most of what an idle node does, so they set the cost
/// of a day in a test with virtual time.
const IDLE_INTERVAL: Duration = Duration::from_secs(60);
const IDLE_CHECKS: u64 = 60;

/// The health of a node, for probes and operators.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Health {
    /// True if the node accepts commands and queries.
    pub ready: bool,
    /// Problems that do not keep the node from serving.
    pub degraded: Vec<String>,
    /// Why the node is not ready; empty if it is.
    pub not_ready: Vec<String>,
    /// The problems of `not_ready` and `degraded`, each with a code, parameters and a start time.
    pub findings: Vec<Finding>,
}

impl Node {
    /// Checks the health of the node.
    pub fn health(&self) -> Health {
        let mut findings: Vec<_> = unreadiness(self).collect();
        findings.extend(degradations(self));
        findings.iter_mut().for_each(|it| self.0.context.error_texts.show(&mut it.message));
        self.0
            .monitoring
            .checks
            .date(&mut findings, Timestamp::from_millis(self.0.context.host.wall_ms()));
        let messages = |is_blocking: bool| -> Vec<String> {
            let chosen = findings.iter().filter(|finding| finding.is_blocking == is_blocking);
            chosen.map(|finding| finding.message.clone()).collect()
        };
        let not_ready = messages(true);
        let degraded = messages(false);
        Health { ready: not_ready.is_empty(), degraded, not_ready, findings }
    }

    /// Adds a check to the health, such as one of a server's certificate.
    ///
    /// `check` returns its current findings, and none once its subject no longer exists. It must not block.
    pub fn register_check(&self, check: impl Fn() -> Option<Vec<Finding>> + Send + Sync + 'static) {
        self.0.monitoring.checks.add(Arc::new(check));
    }

    /// The status of each projection, and then of each table.
    pub fn projections(&self) -> Vec<ProjectionStatus> {
        let mut status = self.0.projections.status(&*self.0.context.journal);
        status.extend(self.0.tables.status(&*self.0.context.journal));
        status
    }

    /// The status of each module, in the order in which they were added.
    pub fn modules(&self) -> Vec<ModuleStatus> {
        self.0.program.modules.iter().map(|module| module.status(self)).collect()
    }

    /// The fill levels of all bounded tables and queues. Without load, they return to their idle level.
    pub fn held(&self) -> Vec<FillLevel> {
        let mut levels = Vec::new();
        for part in self.parts() {
            part.held(&mut levels);
        }
        levels
    }

    /// Adds an external table to health and metrics, such as the connections of a server.
    ///
    /// `held` returns its current and its largest size, and none once the table no longer exists.
    pub fn register_table(
        &self,
        what: &'static str,
        held: impl Fn() -> Option<(usize, usize)> + Send + Sync + 'static,
    ) {
        let held = move || held().map(|(count, most)| FillLevel::new(what, count, most));
        self.0.monitoring.gauges.tables.lock().push(Box::new(held));
    }

    /// Writes the node's metrics as OpenMetrics text.
    pub fn metrics_text(&self) -> String {
        self.0.monitoring.gauges.text(self)
    }

    /// Registers custom metrics in the node's registry.
    pub fn register_metrics(&self, register: impl FnOnce(&mut Registry)) {
        self.0.monitoring.metrics.register(register);
    }

    /// The tracer, if the node has started with telemetry.
    #[doc(hidden)]
    pub fn tracer(&self) -> Option<&Arc<NodeTracer>> {
        self.0.commands.node.tracer.as_ref()
    }

    /// As [`register_metrics`](Self::register_metrics), without the prefix `catga_` before their names.
    pub fn register_unprefixed_metrics(&self, register: impl FnOnce(&mut Registry)) {
        let registry = &self.0.monitoring.metrics.telemetry.unprefixed;
        register(&mut registry.lock());
    }
}

fn unreadiness(node: &Node) -> impl Iterator<Item = Finding> {
    let journal = &node.0.context.journal;
    let commands = &node.0.commands;
    let state = match node.0.state() {
        NodeState::Draining => Some(FindingCode::Draining.finding("the node is draining")),
        _ if journal.failure().is_some() => {
            Some(FindingCode::JournalStopped.finding("the journal has stopped"))
        }
        // Commands wait for an election, so a node stays ready during one.
        _ => journal.unavailable().map(|why| FindingCode::JournalUnavailable.finding(why)),
    };
    let superseded = commands.ids.superseded.get();
    let superseded = superseded.map(|fault| FindingCode::NodeSuperseded.finding(fault.message()));
    let outdated = commands.releases.outdated();
    let outdated = outdated.map(|fault| FindingCode::ReleaseOutdated.finding(fault.message()));
    let behind = journal.behind().or_else(|| node.0.table_watch.reason());
    let behind = behind.map(|why| FindingCode::NodeBehind.finding(why));
    [state, behind, superseded, outdated].into_iter().flatten()
}

/// The problems that do not keep the node from serving.
fn degradations(node: &Node) -> Vec<Finding> {
    let mut found = Vec::new();
    for part in node.parts() {
        part.findings(&node.0.context, &mut found);
    }
    found
}

/// The checks and the tables that the program and its server have registered.
impl Part for Monitoring {
    fn findings(&self, _: &NodeContext, found: &mut Vec<Finding>) {
        found.extend(self.checks.run());
    }

    fn held(&self, levels: &mut Vec<FillLevel>) {
        levels.extend(self.gauges.tables());
    }
}

/// Checks the health of `node` now and then, until it is dropped.
pub(crate) async fn keep_checking(host: Arc<dyn Host>, node: Weak<NodeInner>) {
    let Some(mut unstarted) = node.upgrade().map(|it| Unstarted::of(&Node(it))) else {
        return;
    };
    let mut applied = 0;
    let mut idle = 0;
    loop {
        host.sleep(if idle < IDLE_CHECKS { CHECK_INTERVAL } else { IDLE_INTERVAL }).await;
        let Some(node) = node.upgrade() else { return };
        let before = std::mem::replace(&mut applied, node.context.journal.applied().get().0);
        // While timers wait, an idle leader records the time once a minute.
        idle = if applied > before + 1 { 0 } else { idle + 1 };
        let context = node.context.clone();
        node.view_copies.drop_unused();
        Node(node).health();
        unstarted.check(&context).await;
    }
}
