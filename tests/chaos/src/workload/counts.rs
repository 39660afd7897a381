//! The results of runs of the workload, by backend.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::{Happened, Outcome, Trial, Workload};

/// Adds up the runs with faults, and lists the soaks.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct WorkloadCounts {
    faults: BTreeMap<String, Happened>,
    soaks: BTreeMap<String, Vec<Value>>,
}

impl WorkloadCounts {
    /// Adds a run.
    pub fn add(&mut self, plan: &Workload, outcome: &Outcome, has_failed: bool) {
        let mut counts = outcome.happened.clone();
        counts.insert("runs".into(), 1);
        counts.insert("failed".into(), has_failed.into());
        let backend = plan.backend.to_string();
        match plan.trial {
            Trial::Faults => {
                counts.insert("seconds".into(), plan.lasts.as_secs());
                let sums = self.faults.entry(backend).or_default();
                for (name, count) in counts {
                    *sums.entry(name).or_default() += count;
                }
            }
            Trial::Soak(soak) => self.soaks.entry(backend).or_default().push(serde_json::json!({
                "load": soak.load.to_string(),
                "clients": plan.clients,
                "segment_bytes": plan.segment_bytes,
                "counts": counts,
                "growth": outcome.growth,
                "unforgotten": outcome.unforgotten,
            })),
        }
    }
}
