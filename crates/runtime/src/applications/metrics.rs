//! The metrics of imports and exports.

use std::sync::atomic::{AtomicU64, Ordering};

use catga_core::sorted::VecMap;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Unit;

use super::Applications;
use crate::base::metrics::{Family, Metrics};

/// Copies what the links and the exports count, each time that the metrics are asked for.
pub(crate) struct ApplicationMetrics {
    import_calls: Family<Counter>,
    import_down: Family<Gauge>,
    import_postponed: Family<Counter>,
    import_lag: Family<Gauge<f64, AtomicU64>>,
    export_calls: Family<Counter>,
}

impl ApplicationMetrics {
    pub(crate) fn new(metrics: &Metrics) -> Self {
        let lag = "Time by which the copy of imported events is behind, on the leader";
        Self {
            import_calls: metrics.add("import_calls", "Calls of an imported application", None),
            import_down: metrics.add(
                "import_down",
                "1 while an imported application does not respond",
                None,
            ),
            import_postponed: metrics.add(
                "import_postponed",
                "Attempts that were postponed for an imported application",
                None,
            ),
            import_lag: metrics.add("import_lag", lag, Some(Unit::Seconds)),
            export_calls: metrics.add("export_calls", "Calls by another application", None),
        }
    }

    pub(crate) fn update(&self, applications: &Applications) {
        let set = |family: &Family<Counter>, name: &str, [answered, faulted]: [u64; 2]| {
            family.raise_to(&[("application", name), ("outcome", "answered")], answered);
            family.raise_to(&[("application", name), ("outcome", "faulted")], faulted);
        };
        for import in &applications.imports {
            let link = &import.link;
            let counts = &import.link.counts;
            let name = link.application.as_str();
            let label = [("application", name)];
            set(&self.import_calls, name, [counts.answered.get(), counts.faulted.get()]);
            self.import_down.set(&label, link.is_down().into());
            self.import_postponed.raise_to(&label, link.postponed.get());
            if let Some(copy) = &import.copy {
                let lag_ms = copy.lag_ms.load(Ordering::Relaxed);
                self.import_lag.get_or_create(&label).set(lag_ms as f64 / 1e3);
            }
        }
        // A caller may use several exports.
        let mut callers = VecMap::<&str, [u64; 2]>::new();
        for (caller, counts) in applications.server.iter().flat_map(|server| server.counts()) {
            let sum = callers.entry(caller).or_default();
            *sum = [sum[0] + counts.answered.get(), sum[1] + counts.faulted.get()];
        }
        callers.into_iter().for_each(|(caller, sum)| set(&self.export_calls, caller, sum));
    }
}
