//! What a node reports about itself: its health, the status of its views and modules, its fill levels and its metrics.
//!
//! The health is a list of findings. A blocking finding makes the node not ready, and any other finding makes it
//! degraded. Each [`Part`] of the node reports its own findings, and this module collects them. Its submodules have the
//! checks and measurements that belong to no single part:
//!
//! - [`checks`] runs the checks that the program has added, and remembers when each finding began.
//! - [`nearly_full`] warns when a bounded table or queue approaches its limit.
//! - [`disk_space`], [`memory`] and [`processor`] read the resources of the machine.
//! - [`balance`] warns of sagas and commands that no node of a balanced cluster can run.
//! - [`unstarted`] warns if this node's program has background work that the leader has not started.

pub(crate) mod balance;
pub(crate) mod checks;
pub(crate) mod disk_space;
pub(crate) mod memory;
pub(crate) mod nearly_full;
pub(crate) mod processor;
mod unstarted;

use std::sync::{Arc, Weak};
use std::time::Duration;

use catga_host::Host;
use catga_journal::FillLevel;
use catga_telemetry::NodeTracer;
use catga_vocabulary::Timestamp;
use prometheus_client::registry::Registry;

use self::unstarted::UnstartedWork;
use super::parts;
use crate::base::context::NodeContext;
use crate::base::metrics::PageFormat;
use crate::base::part::Part;
use crate::node::{Monitoring, NodeInner};
use crate::{Finding, FindingCode, ModuleStatus, Node, ProjectionStatus};

/// How often a node checks its own health, so that a finding gets its start time even if no probe asks.
const CHECK_INTERVAL: Duration = Duration::from_secs(10);

/// How often an idle node checks its own health. These checks are most of what an idle node does, so their number
/// decides how long a test with virtual time takes to simulate a day.
const IDLE_INTERVAL: Duration = Duration::from_secs(60);

/// A node is idle after this many checks in a row that have found no new work in the journal.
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
        let context = &self.0.context;
        let mut findings = blocking_findings(self);
        findings.extend(degrading_findings(self));

        // A finding may quote an error whose text is stored encrypted.
        for finding in &mut findings {
            context.error_texts.show(&mut finding.message);
        }
        let now = Timestamp::from_millis(context.host.wall_ms());
        self.0.monitoring.checks.set_start_times(&mut findings, now);

        let mut not_ready = Vec::new();
        let mut degraded = Vec::new();
        for finding in &findings {
            let messages = if finding.is_blocking { &mut not_ready } else { &mut degraded };
            messages.push(finding.message.clone());
        }
        Health { ready: not_ready.is_empty(), degraded, not_ready, findings }
    }

    /// Adds a health check, for example one that watches a server's certificate.
    ///
    /// `check` returns the current findings, and must not block. It returns `None` once the thing that it checks no
    /// longer exists, and the node then removes the check.
    pub fn register_check(&self, check: impl Fn() -> Option<Vec<Finding>> + Send + Sync + 'static) {
        self.0.monitoring.checks.add(Arc::new(check));
    }

    /// The status of each projection, then of each table, and then of the indexes of each aggregate.
    pub fn projections(&self) -> Vec<ProjectionStatus> {
        let mut status = self.0.projections.status(&*self.0.context.journal);
        status.extend(self.0.tables.status(&*self.0.context.journal));
        status.extend(self.0.indexers.0.iter().map(|indexer| indexer.status(&self.0.context)));
        status
    }

    /// The status of each module, in the order in which they were added.
    pub fn modules(&self) -> Vec<ModuleStatus> {
        self.0.program.modules.iter().map(|module| module.status(self)).collect()
    }

    /// The fill levels of all bounded tables and queues. Each level returns to its idle value when the load ends.
    pub fn held(&self) -> Vec<FillLevel> {
        let mut levels = Vec::new();
        for part in parts::of(self) {
            part.held(&mut levels);
        }
        levels
    }

    /// Adds a bounded table from outside the node, such as the connections of a server, to the health and the metrics.
    ///
    /// `held` returns the current size of the table and its limit, or `None` once the table no longer exists.
    pub fn register_table(
        &self,
        what: &'static str,
        held: impl Fn() -> Option<(usize, usize)> + Send + Sync + 'static,
    ) {
        let held = move || held().map(|(count, most)| FillLevel::new(what, count, most));
        self.0.monitoring.gauges.add_external_table(Box::new(held));
    }

    /// Writes the node's metrics as OpenMetrics text.
    pub fn metrics_text(&self) -> String {
        self.0.monitoring.gauges.text(self, PageFormat::OpenMetrics)
    }

    /// Writes the node's metrics in the text format 0.0.4 of Prometheus.
    pub fn prometheus_text(&self) -> String {
        self.0.monitoring.gauges.text(self, PageFormat::Prometheus)
    }

    /// Registers custom metrics in the node's registry.
    pub fn register_metrics(&self, register: impl FnOnce(&mut Registry)) {
        self.0.monitoring.metrics.register(register);
    }

    /// The tracer, if the node has started with telemetry.
    #[doc(hidden)]
    pub fn tracer(&self) -> Option<&Arc<NodeTracer>> {
        self.0.context.tracer.as_ref()
    }

    /// As [`register_metrics`](Self::register_metrics), without the prefix `catga_` before their names.
    pub fn register_unprefixed_metrics(&self, register: impl FnOnce(&mut Registry)) {
        let registry = &self.0.monitoring.metrics.telemetry.unprefixed;
        register(&mut registry.lock());
    }
}

/// The problems that keep the node from serving.
fn blocking_findings(node: &Node) -> Vec<Finding> {
    let journal = &node.0.context.journal;
    let commands = &node.0.commands;
    let mut found = Vec::new();

    // A missing leader is not among these problems: commands wait for an election, so a node stays ready during one.
    if !node.is_running() {
        found.push(FindingCode::Draining.finding("the node is draining"));
    } else if journal.failure().is_some() {
        found.push(FindingCode::JournalStopped.finding("the journal has stopped"));
    } else if let Some(why) = journal.unavailable() {
        found.push(FindingCode::JournalUnavailable.finding(why));
    }

    let of_views = || node.0.indexers.behind(&**journal).or_else(|| node.0.table_watch.reason());
    if let Some(why) = journal.behind().or_else(of_views) {
        found.push(FindingCode::NodeBehind.finding(why));
    }
    if let Some(fault) = commands.ids.superseded.get() {
        found.push(FindingCode::NodeSuperseded.finding(fault.message()));
    }
    if let Some(fault) = commands.releases.outdated() {
        found.push(FindingCode::ReleaseOutdated.finding(fault.message()));
    }
    found
}

/// The problems that do not keep the node from serving.
fn degrading_findings(node: &Node) -> Vec<Finding> {
    let mut found = Vec::new();
    for part in parts::of(node) {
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
        levels.extend(self.gauges.external_fill_levels());
    }
}

/// The background task that checks the health of `node` periodically, until the node is dropped. Each round also frees
/// the view copies that were made for peers or backups and are no longer used.
pub(crate) async fn keep_checking(host: Arc<dyn Host>, node: Weak<NodeInner>) {
    let Some(mut unstarted) = node.upgrade().map(|node| UnstartedWork::of(&Node::of(node))) else {
        return;
    };
    let mut last_applied = 0;
    let mut idle_checks = 0;
    loop {
        let interval = if idle_checks < IDLE_CHECKS { CHECK_INTERVAL } else { IDLE_INTERVAL };
        host.sleep(interval).await;
        let Some(node) = node.upgrade() else { return };

        // A single new effect is no sign of work: while timers wait, an idle leader records the time once a minute.
        let applied = node.context.journal.applied().get().0;
        let has_worked = applied > last_applied + 1;
        idle_checks = if has_worked { 0 } else { idle_checks + 1 };
        last_applied = applied;

        let context = node.context.clone();
        let is_held = node.commands.pauses.is_held();
        node.view_copies.drop_unused();
        // The result is not needed: the call gives each new finding its start time. This statement also drops the
        // strong reference, so that the wait below does not keep the node alive.
        Node::of(node).health();
        unstarted.check(&context, is_held).await;
    }
}
