use crate::{CertificateStatus, Node, NodeState};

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
}

impl Node {
    /// Checks the health of the node.
    pub fn health(&self) -> Health {
        let mut health = Health::default();
        match self.0.state() {
            NodeState::Draining => health.not_ready.push("the node is draining".to_owned()),
            _ if self.0.journal.failure().is_some() => {
                health.not_ready.push("the journal has stopped".to_owned());
            }
            // Commands wait for an election, so a node stays ready during one.
            _ => health.not_ready.extend(self.0.journal.unavailable()),
        }
        health
            .not_ready
            .extend(self.0.committer.superseded.get().map(|it| it.message().to_owned()));
        let releases = &self.0.committer.releases;
        health.not_ready.extend(releases.outdated().map(|it| it.message().to_owned()));
        health.ready = health.not_ready.is_empty();
        health.degraded.extend(self.module_warnings());
        health.degraded.extend(self.0.journal.degraded());
        health.degraded.extend(self.disk_space_warning());
        health.degraded.extend(self.nearly_full());
        health.degraded.extend(self.0.projections.warnings());
        health.degraded.extend(self.0.tables.warnings());
        health.degraded.extend(self.0.dependencies.warnings());
        health.degraded.extend(self.0.subscriptions.warnings());
        health.degraded.extend(self.0.agenda.health_warnings());
        health.degraded.extend(self.0.committer.clock_warning());
        health.degraded.extend(releases.warnings(self.0.journal.term()));
        health.degraded.extend(self.balance_warnings());
        let certificate = CertificateStatus::of(self);
        health.degraded.extend(certificate.iter().flat_map(CertificateStatus::warnings));
        health
    }

    fn balance_warnings(&self) -> Vec<String> {
        let (Some(balance), Some(leader)) =
            (&self.0.committer.balance, self.0.journal.leadership().leader)
        else {
            return Vec::new();
        };
        let directory = &balance.directory;
        let mut warnings = Vec::from_iter(directory.saga_warning(&self.0.name, &leader));
        // A leader that announces no handlers may have any handler.
        if leader == self.0.name || directory.knows(&leader) {
            let missing = self.0.remote_commands.iter().filter(|it| !directory.has_handler(it));
            warnings.extend(missing.map(|command| {
                format!(
                    "no running node has a handler for `{command}`: start a node with its service"
                )
            }));
        }
        warnings
    }
}
