//! The metrics of imports and exports.

use std::sync::atomic::{AtomicU64, Ordering};

use catga_core::sorted::VecMap;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Unit;

use super::Applications;
use crate::base::metrics::Metrics;

type Label = (&'static str, String);

/// Copies what the links and the exports count, each time that the metrics are asked for.
pub(crate) struct ApplicationMetrics {
    import_calls: Family<[Label; 2], Counter>,
    import_down: Family<[Label; 1], Gauge>,
    import_postponed: Family<[Label; 1], Counter>,
    import_lag: Family<[Label; 1], Gauge<f64, AtomicU64>>,
    export_calls: Family<[Label; 2], Counter>,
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
        let set = |family: &Family<[Label; 2], Counter>, name: &str, counts: [u64; 2]| {
            for (outcome, count) in ["answered", "faulted"].into_iter().zip(counts) {
                let labels = [("application", name.to_owned()), ("outcome", outcome.to_owned())];
                family.get_or_create(&labels).inner().fetch_max(count, Ordering::Relaxed);
            }
        };
        for import in &applications.imports {
            let (link, counts) = (&import.link, &import.link.counts);
            let label = [("application", link.application.clone())];
            set(
                &self.import_calls,
                &link.application,
                [counts.answered.get(), counts.faulted.get()],
            );
            self.import_down.get_or_create(&label).set(link.is_down().into());
            let postponed = link.postponed.get();
            self.import_postponed
                .get_or_create(&label)
                .inner()
                .fetch_max(postponed, Ordering::Relaxed);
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
