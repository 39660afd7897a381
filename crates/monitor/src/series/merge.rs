//! The answer of one node to a query, and the answers of all members as one.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use catga_operator_api::monitoring::{Change, ClusterSeries, SeriesLine};
use catga_runtime::Unanswered;
use catga_vocabulary::NodeName;
use serde::{Deserialize, Serialize};

use super::metric::{Key, combine};
use super::store::Store;
use super::{QUESTION, SeriesQuery};
use crate::answers::{answered, clock_offset_ms, fit, on_own_clock};
use crate::changes;

/// The bytes of an answer besides its series and changes.
const FRAME_BYTES: usize = 8 << 10;

/// The series of one node.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct NodeSeries {
    pub(crate) now_ms: u64,
    seconds: Vec<Option<f32>>,
    series: Vec<SeriesLine>,
    changes: Vec<Change>,
    is_truncated: bool,
}

fn line_of((Key { metric, subject, part }, values): (Key, Vec<f32>)) -> SeriesLine {
    SeriesLine { metric, subject, part, values: known(&values) }
}

fn known(values: &[f32]) -> Vec<Option<f32>> {
    values.iter().map(|value| value.is_finite().then_some(*value)).collect()
}

impl NodeSeries {
    /// Answers `query` within the limit of the question.
    pub(crate) fn new(store: &Store, changes: &[Change], query: &SeriesQuery, now_ms: u64) -> Self {
        let (seconds, series) = store.select(query, now_ms);
        let mut series = Vec::from_iter(series.into_iter().map(line_of));
        let start_ms = query.start_ms(now_ms);
        let changes =
            changes.iter().rev().filter(|change| query.has_changes && change.at_ms >= start_ms);
        let mut changes = changes.cloned().collect();
        let mut left = QUESTION.bytes_max - FRAME_BYTES;
        let omitted = fit(&mut changes, &mut left) + fit(&mut series, &mut left);
        let is_truncated = omitted > 0 || store.has_dropped(query, now_ms);
        Self { now_ms, seconds: known(&seconds), series, changes, is_truncated }
    }
}

/// Merges the `answers` that arrived while this node `waited`.
pub(crate) fn merge(
    query: &SeriesQuery,
    waited: RangeInclusive<u64>,
    answers: Vec<(NodeName, Result<NodeSeries, Unanswered>)>,
) -> ClusterSeries {
    let layout = query.layout(*waited.start());
    let gaps = || vec![f32::NAN; layout.points];
    let add = |all: &mut [f32], values: &[Option<f32>], join: &dyn Fn(f32, f32) -> f32| {
        for (all, value) in all.iter_mut().zip(values) {
            *all = join(*all, value.unwrap_or(f32::NAN));
        }
    };
    let mut seconds = gaps();
    let mut series = BTreeMap::<Key, Vec<f32>>::new();
    let (answers, missing) = answered(answers);
    let mut changes = Vec::new();
    let mut truncated = false;
    for answer in answers {
        add(&mut seconds, &answer.seconds, &f32::max);
        for SeriesLine { metric, subject, part, values } in answer.series {
            let all = series.entry(Key { metric, subject, part }).or_insert_with(gaps);
            add(all, &values, &|a, b| combine(metric, a, b));
        }
        let offset_ms = clock_offset_ms(&waited, answer.now_ms);
        let shift =
            |change: Change| Change { at_ms: on_own_clock(change.at_ms, offset_ms), ..change };
        changes.extend(answer.changes.into_iter().map(shift));
        truncated |= answer.is_truncated;
    }
    // A node stores no zeros for its counts.
    for (_, values) in series.iter_mut().filter(|(key, _)| !key.metric.is_level()) {
        let sampled = values.iter_mut().zip(&seconds).filter(|(_, time)| !time.is_nan());
        sampled.for_each(|(value, _)| *value = value.max(0.0));
    }
    ClusterSeries {
        start_ms: query.start_ms(*waited.start()),
        point_ms: layout.steps_per_point as u64 * layout.resolution.step_ms,
        seconds: known(&seconds),
        series: series.into_iter().map(line_of).collect(),
        changes: changes::merge(changes),
        missing,
        truncated,
    }
}
