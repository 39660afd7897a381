pub(crate) mod nearly_full;
pub(crate) mod disk_space;
pub(crate) mod checks;

use std::sync::{Arc, Weak};
use std::time::Duration;

use catga_core::Timestamp;
use catga_host::Host;

use crate::node::NodeInner;
use crate::{CertificateStatus, Finding, Node, NodeState};

/// How often a node checks itself, so that a finding has its start time even if no probe asks.
const CHECK_INTERVAL: Duration = Duration::from_secs(10);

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
        let mut findings: Vec<_> = self.unreadiness().map(Finding::blocking).collect();
        findings.extend(self.degradations());
        self.0.checks.date(&mut findings, Timestamp::from_millis(self.0.host.wall_ms()));
        let messages = |is_blocking: bool| -> Vec<String> {
            let chosen = findings.iter().filter(|finding| finding.is_blocking == is_blocking);
            chosen.map(|finding| finding.message.clone()).collect()
        };
        let (not_ready, degraded) = (messages(true), messages(false));
        Health { ready: not_ready.is_empty(), degraded, not_ready, findings }
    }

    /// Adds a check to the health, such as one of a server's certificate.
    ///
    /// `check` returns its current findings, and none once its subject no longer exists. It must not block.
    pub fn register_check(&self, check: impl Fn() -> Option<Vec<Finding>> + Send + Sync + 'static) {
        self.0.checks.add(Arc::new(check));
    }

    fn unreadiness(&self) -> impl Iterator<Item = Finding> {
        let (journal, committer) = (&self.0.journal, &self.0.committer);
        let state = match self.0.state() {
            NodeState::Draining => Some(Finding::new("draining", "the node is draining")),
            _ if journal.failure().is_some() => {
                Some(Finding::new("journal-stopped", "the journal has stopped"))
            }
            // Commands wait for an election, so a node stays ready during one.
            _ => journal.unavailable().map(|why| Finding::new("journal-unavailable", why)),
        };
        let superseded = committer.superseded.get();
        let superseded = superseded.map(|fault| Finding::new("node-superseded", fault.message()));
        let outdated = committer.releases.outdated();
        let outdated = outdated.map(|fault| Finding::new("release-outdated", fault.message()));
        let behind = journal.behind().map(|why| Finding::new("node-behind", why));
        [state, behind, superseded, outdated].into_iter().flatten()
    }

    fn degradations(&self) -> Vec<Finding> {
        let (node, committer) = (&self.0, &self.0.committer);
        let mut findings = Vec::from_iter(self.module_warnings());
        findings.extend(node.journal.degraded().map(|why| Finding::new("journal-degraded", why)));
        findings.extend(self.disk_space_warning().map(|why| Finding::new("disk-space-low", why)));
        findings.extend(self.nearly_full());
        findings.extend(node.projections.warnings());
        findings.extend(node.tables.warnings());
        findings.extend(node.dependencies.warnings());
        findings.extend(node.subscriptions.warnings());
        findings.extend(node.subscriptions.ownerless_findings(&node.committer));
        findings.extend(node.agenda.health_warnings());
        findings.extend(committer.supervisor.findings());
        findings.extend(committer.clock_warning().map(|why| Finding::new("clock-differs", why)));
        let held = committer.releases.warnings(node.journal.term()).into_iter();
        findings.extend(held.map(|why| Finding::new("event-schema-held", why)));
        findings.extend(self.balance_warnings());
        findings.extend(CertificateStatus::of(self).iter().flat_map(CertificateStatus::warnings));
        findings.extend(node.checks.run());
        findings
    }

    fn balance_warnings(&self) -> Vec<Finding> {
        let (Some(balance), Some(leader)) =
            (&self.0.committer.balance, self.0.journal.leadership().leader)
        else {
            return Vec::new();
        };
        let directory = &balance.directory;
        let sagas = directory.saga_warning(&self.0.name, &leader);
        let mut warnings = Vec::from_iter(sagas.map(|why| Finding::new("saga-missing", why)));
        // A leader that announces no handlers may have any handler.
        if leader == self.0.name || directory.knows(&leader) {
            let missing = self.0.remote_commands.iter().filter(|it| !directory.has_handler(it));
            warnings.extend(missing.map(|command| {
                let message = format!(
                    "no running node has a handler for `{command}`: start a node with its service"
                );
                Finding::new("handler-missing", message).with("command", command)
            }));
        }
        warnings
    }
}

/// Checks the health of `node` now and then, until it is dropped.
pub(crate) async fn keep_checking(host: Arc<dyn Host>, node: Weak<NodeInner>) {
    loop {
        host.sleep(CHECK_INTERVAL).await;
        let Some(node) = node.upgrade() else { return };
        Node(node).health();
    }
}
