use serde::{Deserialize, Serialize};

use super::Latency;

/// Results of a case. Fields that do not apply are omitted.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Figures {
    /// Number of events.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) events: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) ops_per_s: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) p50_us: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) p99_us: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) p999_us: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) max_us: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) ns_per_op: Option<f64>,
    /// The busy time of all cores of the machine.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) cpu_us_per_op: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) idle_percent: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) allocs_per_op: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) bytes_per_op: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) effects_per_saga: Option<f64>,
    /// Effects in the journals of the other applications.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) callee_effects_per_saga: Option<f64>,
    /// Time from exec to the first answer.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) ms: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) rss_mb: Option<f64>,
    /// File size.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) mb: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) seconds: Option<f64>,
    /// The processor time of a build.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) cpu_seconds: Option<f64>,
    /// Its part for the crates of Catga and of the program.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) own_cpu_seconds: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) code_bytes: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) crates: Option<usize>,
    /// Lost acknowledged orders.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) lost: Option<u64>,
    /// Duplicate orders.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) doubled: Option<u64>,
}

/// A row of the results: the median round of a subject in a case.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Row {
    pub(crate) case: String,
    pub(crate) subject: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) clients: Option<usize>,
    #[serde(flatten)]
    pub(crate) figures: Figures,
    pub(crate) rounds: usize,
    /// (max − min) / median of the rounds.
    pub(crate) spread: f64,
    /// Version or settings of the subject.
    #[serde(skip)]
    pub(crate) settings: &'static str,
}

impl Figures {
    /// Returns the results of `ops` operations in `seconds`.
    pub(crate) fn of(ops: u64, seconds: f64, latency: &Latency) -> Self {
        Self {
            ops_per_s: Some(ops as f64 / seconds),
            ns_per_op: Some(seconds * 1e9 / ops as f64),
            p50_us: Some(latency.us(0.5)),
            p99_us: Some(latency.us(0.99)),
            p999_us: Some(latency.us(0.999)),
            ..Self::default()
        }
    }

    /// Returns the value that rounds are sorted by.
    pub(super) fn key(&self) -> f64 {
        let keys = [self.ns_per_op, self.ms, self.rss_mb, self.mb, self.seconds, self.p99_us];
        keys.into_iter().flatten().next().unwrap_or_default()
    }
}
