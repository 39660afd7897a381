//! Prometheus gauges for how long each piece of background work, such as a subscriber, has gone without progress, and
//! for how many findings (health warnings) the node has.

use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::{Registry, Unit};

use super::Supervisor;
use crate::Finding;
use crate::base::metrics::{Family, set_gauge};

/// The metrics of background work and of findings.
#[derive(Debug, Default)]
pub(crate) struct WorkMetrics {
    /// For each piece of work: for how many seconds it has had something to do without advancing.
    waited: Family<Gauge>,
    /// For each piece of work: 1 if it has stalled, and otherwise 0.
    stalled: Family<Gauge>,
    /// For each finding code: the number of findings with that code.
    findings: Family<Gauge>,
}

impl WorkMetrics {
    pub(crate) fn new(registry: &mut Registry) -> Self {
        let metrics = Self::default();
        let help = "Time for which background work has been due without progress";
        registry.register_with_unit("work_waited", help, Unit::Seconds, metrics.waited.clone());

        let help = "1 if background work has been due without progress for `limits.stall_wait`";
        registry.register("work_stalled", help, metrics.stalled.clone());

        registry.register("findings", "Findings of the health", metrics.findings.clone());
        metrics
    }

    /// Sets all gauges anew. They are cleared first, so that work and findings that have ended leave no series behind.
    pub(crate) fn update(&self, supervisor: &Supervisor, findings: &[Finding]) {
        self.waited.clear();
        self.stalled.clear();
        for work in supervisor.all() {
            set_gauge(&self.waited, &work.labels(), work.waited().as_secs());
            set_gauge(&self.stalled, &work.labels(), work.is_stalled().into());
        }

        self.findings.clear();
        for finding in findings {
            let count = findings.iter().filter(|other| other.code == finding.code).count();
            set_gauge(&self.findings, &[("code", finding.code)], count as u64);
        }
    }
}
