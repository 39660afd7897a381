use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::{Registry, Unit};

use super::Supervisor;
use crate::Finding;
use crate::base::metrics::Family;

/// The metrics of background work and of findings.
#[derive(Debug, Default)]
pub(crate) struct WorkMetrics {
    waited: Family<Gauge>,
    stalled: Family<Gauge>,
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

    pub(crate) fn update(&self, supervisor: &Supervisor, findings: &[Finding]) {
        self.waited.clear();
        self.stalled.clear();
        for work in supervisor.all() {
            self.waited.set(&work.labels(), work.waited().as_secs());
            self.stalled.set(&work.labels(), work.is_stalled().into());
        }
        self.findings.clear();
        for finding in findings {
            let count = findings.iter().filter(|other| other.code == finding.code).count();
            self.findings.set(&[("code", finding.code)], count as u64);
        }
    }
}
