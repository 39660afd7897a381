use serde::{Deserialize, Serialize};

use crate::Latency;

/// Results of a case. Fields that do not apply are omitted.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Figures {
    /// Number of events.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub events: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub transactions: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ops_per_s: Option<f64>,
    /// The rate as a multiple of that of a peer.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub of_etcd: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub of_postgres: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub p50_us: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub p99_us: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub p999_us: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_us: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ns_per_op: Option<f64>,
    /// The processor time of the servers.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cpu_us_per_op: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub client_cpu_us_per_op: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub allocs_per_op: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub bytes_per_op: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub effects_per_saga: Option<f64>,
    /// Effects in the journals of the other applications.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub callee_effects_per_saga: Option<f64>,
    /// Messages that a broker has carried, in both directions.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub messages_per_op: Option<f64>,
    /// Time from exec to the first answer.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ms: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rss_mb: Option<f64>,
    /// File size.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub mb: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub seconds: Option<f64>,
    /// The processor time of a build.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cpu_seconds: Option<f64>,
    /// Its part for the crates of Catga and of the program.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub own_cpu_seconds: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub code_bytes: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub crates: Option<usize>,
    /// Failed requests. A row has those of all its rounds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failed: Option<u64>,
    /// Lost acknowledged orders.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lost: Option<u64>,
    /// Duplicate orders.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub doubled: Option<u64>,
}

/// A row of the results: the median round of a subject in a case.
#[derive(Clone, Debug, Serialize)]
pub struct Row {
    pub case: String,
    pub subject: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub clients: Option<usize>,
    #[serde(flatten)]
    pub figures: Figures,
    pub rounds: usize,
    /// (max − min) / median of the rounds.
    pub spread: f64,
    /// Version or settings of the subject.
    #[serde(skip)]
    pub settings: &'static str,
}

impl Row {
    /// The row of a case that is measured once.
    pub fn single(case: &str, subject: &'static str, figures: Figures) -> Self {
        let case = case.to_owned();
        Self { case, subject, clients: None, figures, rounds: 1, spread: 0.0, settings: "" }
    }
}

impl Figures {
    /// Returns the results of `ops` operations in `seconds`.
    pub fn of(ops: u64, seconds: f64, latency: &Latency) -> Self {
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
    pub(crate) fn key(&self) -> f64 {
        let keys = [self.ns_per_op, self.ms, self.rss_mb, self.mb, self.seconds, self.p99_us];
        keys.into_iter().flatten().next().unwrap_or_default()
    }
}
