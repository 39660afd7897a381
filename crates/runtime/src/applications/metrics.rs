//! Publishes the metrics of imports and exports, such as the number of calls per application and how far the copying of
//! events lags behind.
//!
//! Each import (in its `Link`) and each export keeps its own counts. This module copies those counts each time the
//! metrics are read.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Unit;

use super::Applications;
use crate::base::metrics::{Family, Metrics, labels, raise_counter, set_gauge};
use crate::calls::CallCounts;

/// The families of metrics. Each has the label `application`, which names the callee or the caller.
pub(crate) struct ApplicationMetrics {
    import_calls: Family<Counter>,
    import_down: Family<Gauge>,
    import_postponed: Family<Counter>,
    import_lag: Family<Gauge<f64, AtomicU64>>,
    export_calls: Family<Counter>,
}

/// The calls of one application so far, by their outcome.
#[derive(Default)]
struct CallTotals {
    answered: u64,
    faulted: u64,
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

    /// Sets all metrics from the present counts of `applications`.
    pub(crate) fn update(&self, applications: &Applications) {
        for import in &applications.imports {
            let link = &import.link;
            let name = link.application.as_str();
            let label = [("application", name)];

            let mut totals = CallTotals::default();
            totals.add(&link.counts);
            totals.publish(&self.import_calls, name);
            set_gauge(&self.import_down, &label, link.is_down().into());
            raise_counter(&self.import_postponed, &label, link.gate.postponed.get());
            if let Some(copier) = &import.copy {
                let lag_ms = copier.lag_ms.load(Ordering::Relaxed);
                self.import_lag.get_or_create(&labels(&label)).set(lag_ms as f64 / 1e3);
            }
        }

        let Some(server) = &applications.server else { return };
        // A caller may use several exports, so its counts are added up.
        let mut by_caller = BTreeMap::<&str, CallTotals>::new();
        for (caller, counts) in server.counts() {
            by_caller.entry(caller).or_default().add(counts);
        }
        for (caller, totals) in by_caller {
            totals.publish(&self.export_calls, caller);
        }
    }
}

impl CallTotals {
    fn add(&mut self, counts: &CallCounts) {
        self.answered += counts.answered.get();
        self.faulted += counts.faulted.get();
    }

    /// Raises the counters of `application` in `family` to these totals.
    fn publish(&self, family: &Family<Counter>, application: &str) {
        raise_counter(
            family,
            &[("application", application), ("outcome", "answered")],
            self.answered,
        );
        raise_counter(
            family,
            &[("application", application), ("outcome", "faulted")],
            self.faulted,
        );
    }
}
