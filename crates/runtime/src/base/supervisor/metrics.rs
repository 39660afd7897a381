use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::{Registry, Unit};

use super::Supervisor;
use crate::Finding;

type ByWork = Family<[(&'static str, String); 2], Gauge>;

/// The metrics of background work and of findings.
#[derive(Debug, Default)]
pub(crate) struct WorkMetrics {
    waited: ByWork,
    stalled: ByWork,
    findings: Family<[(&'static str, &'static str); 1], Gauge>,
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
            let waited = i64::try_from(work.waited().as_secs()).unwrap_or(i64::MAX);
            self.waited.get_or_create(&work.labels()).set(waited);
            self.stalled.get_or_create(&work.labels()).set(i64::from(work.is_stalled()));
        }
        self.findings.clear();
        for finding in findings {
            let count = findings.iter().filter(|other| other.code == finding.code).count();
            self.findings.get_or_create(&[("code", finding.code)]).set(count as i64);
        }
    }
}
