//! The reply of `/health`, and of the probes `/readyz`, `/startupz` and `/livez`.

use std::collections::BTreeMap;

use catga_vocabulary::Timestamp;
use serde::{Deserialize, Serialize};

/// The node serves, and all checks pass.
pub const HEALTHY: &str = "Healthy";

/// The node serves, but a check fails.
pub const DEGRADED: &str = "Degraded";

/// The node cannot serve.
pub const UNHEALTHY: &str = "Unhealthy";

/// The body of every health response.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Health {
    /// [`HEALTHY`], [`DEGRADED`] or [`UNHEALTHY`].
    pub status: String,
    /// The name of the node; none while it is starting.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub node: Option<String>,
    /// The version of the program; none while the node is starting.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,
    /// Why it is not healthy; empty if it is.
    pub reasons: Vec<String>,
    /// The same problems for programs. Only `/health` has them, and only for callers who may see the reasons.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub findings: Option<Vec<HealthFinding>>,
}

/// One reason why a node is not healthy.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct HealthFinding {
    /// The kind of the problem, such as `work-stalled`.
    pub code: String,
    /// The class of that kind.
    pub class: String,
    /// What it concerns.
    pub parameters: BTreeMap<String, String>,
    /// The problem and its remedy in English.
    pub message: String,
    /// When the node first saw it.
    pub since: Timestamp,
    /// True if the node is not ready because of it.
    pub blocking: bool,
}
