//! Identifies a series, and combines its values.

use catga_operator_api::monitoring::Metric;
use serde::{Deserialize, Serialize};

/// Identifies one series of a node.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Key {
    pub(crate) metric: Metric,
    pub(crate) subject: Option<String>,
    pub(crate) part: Option<String>,
}

/// Combines the values of two steps or two nodes. NaN stands for a missing value.
pub(crate) fn combine(metric: Metric, a: f32, b: f32) -> f32 {
    if metric.is_level() { a.max(b) } else { sum(a, b) }
}

/// Adds two values, of which NaN is a missing one.
pub(crate) fn sum(a: f32, b: f32) -> f32 {
    if a.is_nan() || b.is_nan() { a.max(b) } else { a + b }
}
