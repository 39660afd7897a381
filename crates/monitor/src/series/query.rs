//! Selects series of the recent past, and lays out their points.

use std::collections::BTreeSet;

use catga_operator_api::monitoring::Metric;
use serde::de::value::{Error, StrDeserializer};
use serde::{Deserialize, Serialize};

use super::metric::Key;
use super::store::{COARSE, FINE, Resolution};

/// The time that a node needs to sample a step after its end.
const SAMPLING_MS: u64 = 500;

/// Selects series of the recent past.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct SeriesQuery {
    seconds: u32,
    points: u32,
    #[serde(deserialize_with = "crate::answers::known_items")]
    selected: Vec<(Metric, Split)>,
    subject: Option<String>,
    pub(crate) has_changes: bool,
}

/// Which series of a metric stay apart. The others are added up.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Split {
    /// One series for the whole metric.
    None,
    /// One for each subject, such as a message.
    Subject,
    /// One for each part, such as a stage.
    Part,
    /// One for each part of each subject.
    Both,
}

/// How the steps of a node become the points of a query.
#[derive(Clone, Copy, Debug)]
pub(super) struct Layout {
    pub(super) resolution: Resolution,
    pub(super) points: usize,
    pub(super) steps_per_point: usize,
    pub(super) last_step: u64,
}

impl SeriesQuery {
    /// The longest period, in seconds.
    pub const SECONDS_MAX: u32 = 86_400;

    /// The most points of a series.
    pub const POINTS_MAX: u32 = 360;

    /// The most selections of a query. Further ones are ignored.
    pub const SELECTED_MAX: usize = 32;

    /// The last `seconds` in at most `points` points. Each point has a whole number of steps.
    pub fn new(seconds: u32, points: u32) -> Self {
        Self { seconds, points, selected: Vec::new(), subject: None, has_changes: false }
    }

    /// Adds the series of `metric`.
    #[must_use]
    pub fn select(mut self, metric: Metric, split: Split) -> Self {
        self.selected.push((metric, split));
        self
    }

    /// Reads a selection such as `commands` or `stage:subject:part`.
    ///
    /// # Errors
    /// What was expected in its place.
    pub fn selection(text: &str) -> Result<(Metric, Split), String> {
        let (name, split) = match text.split_once(':') {
            None => (text, Split::None),
            Some((name, "subject")) => (name, Split::Subject),
            Some((name, "part")) => (name, Split::Part),
            Some((name, "subject:part")) => (name, Split::Both),
            Some((_, other)) => {
                return Err(format!("expected `subject`, `part` or `subject:part`, got `{other}`"));
            }
        };
        let metric = Metric::deserialize(StrDeserializer::<Error>::new(name));
        Ok((metric.map_err(|error| error.to_string().replacen("variant", "metric", 1))?, split))
    }

    /// Keeps only the series of `subject`.
    #[must_use]
    pub fn only(mut self, subject: impl Into<String>) -> Self {
        self.subject = Some(subject.into());
        self
    }

    /// Also asks for the changes of the period.
    #[must_use]
    pub fn with_changes(mut self) -> Self {
        self.has_changes = true;
        self
    }

    pub(super) fn selects(&self, metric: Metric) -> bool {
        self.selected.iter().take(Self::SELECTED_MAX).any(|(selected, _)| *selected == metric)
    }

    /// The series of the result to which the series `key` is added.
    pub(super) fn groups_of(&self, key: &Key) -> BTreeSet<Key> {
        let is_wanted = self.subject.is_none() || self.subject == key.subject;
        let selected = self.selected.iter().take(Self::SELECTED_MAX);
        let group = |&(metric, split): &(Metric, Split)| Key {
            metric,
            subject: if matches!(split, Split::Subject | Split::Both) {
                key.subject.clone()
            } else {
                None
            },
            part: if matches!(split, Split::Part | Split::Both) { key.part.clone() } else { None },
        };
        selected.filter(|(metric, _)| is_wanted && *metric == key.metric).map(group).collect()
    }

    /// The points end with the last sample of a node, by its own clock. So the series of nodes whose clocks differ are
    /// at most one step apart.
    pub(super) fn layout(&self, now_ms: u64) -> Layout {
        let ms = u64::from(self.seconds.clamp(1, Self::SECONDS_MAX)) * 1000;
        let resolution = if ms <= FINE.step_ms * FINE.steps as u64 { FINE } else { COARSE };
        let steps = ms.div_ceil(resolution.step_ms) as usize;
        let steps_per_point = steps.div_ceil(self.points.clamp(1, Self::POINTS_MAX) as usize);
        let last_step = now_ms.saturating_sub(FINE.step_ms + SAMPLING_MS) / resolution.step_ms;
        Layout { resolution, points: steps.div_ceil(steps_per_point), steps_per_point, last_step }
    }

    /// The beginning of the first point.
    pub(crate) fn start_ms(&self, now_ms: u64) -> u64 {
        let Layout { resolution, points, steps_per_point, last_step } = self.layout(now_ms);
        (last_step + 1).saturating_sub((points * steps_per_point) as u64) * resolution.step_ms
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_metric_of_a_later_release_is_left_out() {
        let asked = serde_json::json!({
            "seconds": 60, "points": 6, "has_changes": false,
            "selected": [["novel", "none"], ["commands", "subject"]],
        });
        let query = SeriesQuery::deserialize(asked).expect("it decodes");
        assert_eq!(query.selected, [(Metric::Commands, Split::Subject)]);
    }
}
