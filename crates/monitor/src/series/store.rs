//! The series of one node, in rings of a fixed size.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use catga_operator_api::monitoring::Metric;
use serde::{Deserialize, Serialize};

use super::SeriesQuery;
use super::metric::{Key, combine, sum};
use super::query::Layout;

/// The most series of a node. With [`SLOTS`] values each, they take 5.2 MB.
pub(crate) const SERIES_MAX: usize = 2000;

/// The most messages of each [`family`] with series of their own.
const MESSAGES_MAX: usize = 50;

/// The subject of all further messages.
const OTHER: &str = "other";

/// How far a sample may reach into the steps beside its own.
const OVERLAP_MS: u64 = 500;

/// The last hour.
pub(crate) const FINE: Resolution = Resolution { ring: 0, step_ms: 10_000, first: 0, steps: 360 };

/// The last day.
pub(crate) const COARSE: Resolution =
    Resolution { ring: 1, step_ms: 300_000, first: FINE.steps, steps: 288 };

pub(crate) const SLOTS: usize = FINE.steps + COARSE.steps;

/// The values of one series in both resolutions. NaN is a missing value.
pub(crate) type Slots = Box<[f32; SLOTS]>;

/// One of the two rings within [`Slots`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Resolution {
    ring: usize,
    pub(crate) step_ms: u64,
    first: usize,
    pub(crate) steps: usize,
}

/// The newest step of a ring. Its slot does not follow from its number, since a wall clock can be set back.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Head {
    /// The number of steps since 1970.
    step: u64,
    slot: usize,
}

#[derive(Clone, Debug)]
pub(crate) struct Store {
    pub(super) heads: [Head; 2],
    /// The sampled time of each step.
    pub(super) seconds: Slots,
    pub(super) series: BTreeMap<Key, Slots>,
    /// When each metric last had a value for which there was no room. It is not saved.
    pub(super) dropped_ms: BTreeMap<Metric, u64>,
}

fn empty() -> Slots {
    Box::new([f32::NAN; SLOTS])
}

/// For a metric of messages, the one that counts their calls.
fn family(metric: Metric) -> Option<Metric> {
    use Metric::{
        Commands, Faults, Latency, PlainCalls, PlainFaults, PlainLatency, PlainTime, Rejections,
        Reruns, Stage, Time,
    };
    match metric {
        Commands | Rejections | Faults | Reruns | Time | Latency | Stage => Some(Commands),
        PlainCalls | PlainFaults | PlainTime | PlainLatency => Some(PlainCalls),
        _ => None,
    }
}

impl Default for Store {
    fn default() -> Self {
        let (heads, series, dropped_ms) = Default::default();
        Self { heads, seconds: empty(), series, dropped_ms }
    }
}

impl Resolution {
    /// True if `period` is empty, or about within the step of `at_ms`.
    pub(crate) fn is_about(self, at_ms: u64, period: &Range<u64>) -> bool {
        let start_ms = at_ms - at_ms % self.step_ms;
        period.is_empty()
            || (period.start + OVERLAP_MS >= start_ms
                && period.end <= start_ms + self.step_ms + OVERLAP_MS)
    }

    fn length_ms(self) -> u64 {
        self.step_ms * self.steps as u64
    }

    /// The slot of the step that is `age` steps before the head.
    fn slot(self, head: Head, age: usize) -> usize {
        self.first + (head.slot % self.steps + self.steps - age) % self.steps
    }
}

impl Store {
    /// Adds the `values` that were sampled over `seconds` to the steps that contain `at_ms`.
    pub(crate) fn record(&mut self, at_ms: u64, seconds: f32, values: Vec<(Key, f32)>) {
        if self.heads[COARSE.ring].step != at_ms / COARSE.step_ms {
            self.series.retain(|_, slots| slots.iter().any(|value| !value.is_nan()));
        }
        let newest = [FINE, COARSE].map(|resolution| self.advance(resolution, at_ms));
        for slot in newest {
            self.seconds[slot] = sum(self.seconds[slot], seconds);
        }
        let mut families = BTreeMap::new();
        for (mut key, value) in values {
            if let Some(family) = family(key.metric)
                && let Some(message) = &mut key.subject
                && let messages = families.entry(family).or_insert_with(|| self.messages(family))
                && !messages.contains(message)
            {
                if messages.len() < MESSAGES_MAX {
                    messages.insert(message.clone());
                } else {
                    OTHER.clone_into(message);
                }
            }
            if self.series.len() < SERIES_MAX || self.series.contains_key(&key) {
                let metric = key.metric;
                let slots = self.series.entry(key).or_insert_with(empty);
                for slot in newest {
                    slots[slot] = combine(metric, slots[slot], value);
                }
            } else if self.dropped_ms.insert(key.metric, at_ms).is_none() {
                tracing::warn!(metric = ?key.metric, limit = SERIES_MAX, "this node has too many series; its charts lack the further ones");
            }
        }
    }

    /// Divides the counts of `values` evenly among the steps of `period`. The levels are known only for its end.
    pub(crate) fn spread(&mut self, period: Range<u64>, values: &[(Key, f32)]) {
        let mut at_ms = period.start.max(period.end.saturating_sub(COARSE.length_ms()));
        while at_ms < period.end {
            let is_old = period.end - at_ms > FINE.length_ms() + COARSE.step_ms;
            let step_ms = if is_old { COARSE.step_ms } else { FINE.step_ms };
            let end_ms = (at_ms - at_ms % step_ms + step_ms).min(period.end);
            let length_ms = (end_ms - at_ms) as f32;
            let share = length_ms / (period.end - period.start) as f32;
            let known =
                values.iter().filter(|(key, _)| !key.metric.is_level() || end_ms == period.end);
            let shares = known.map(|(key, value)| {
                (key.clone(), if key.metric.is_level() { *value } else { value * share })
            });
            self.record(at_ms, length_ms / 1000.0, shares.collect());
            at_ms = end_ms;
        }
    }

    /// True if there was no room for a series that `query` may select.
    pub(crate) fn has_dropped(&self, query: &SeriesQuery, now_ms: u64) -> bool {
        let start_ms = query.start_ms(now_ms);
        self.dropped_ms.iter().any(|(&metric, &at_ms)| at_ms >= start_ms && query.selects(metric))
    }

    /// The messages of a family that have series of their own.
    fn messages(&self, wanted: Metric) -> BTreeSet<String> {
        let keys = self.series.keys().filter(|key| family(key.metric) == Some(wanted));
        let names: BTreeSet<_> = keys.filter_map(|key| key.subject.as_deref()).collect();
        names.into_iter().filter(|name| *name != OTHER).map(str::to_owned).collect()
    }

    /// Moves the head to the step of `at_ms`, and returns its slot. The steps in between become gaps.
    fn advance(&mut self, resolution: Resolution, at_ms: u64) -> usize {
        let head = &mut self.heads[resolution.ring];
        let step = at_ms / resolution.step_ms;
        // After the clock was set back, the series go on without a gap.
        let passed = step.checked_sub(head.step).unwrap_or(1).min(resolution.steps as u64);
        for _ in 0..passed {
            head.slot = (head.slot % resolution.steps + 1) % resolution.steps;
            let slot = resolution.slot(*head, 0);
            self.series
                .values_mut()
                .chain([&mut self.seconds])
                .for_each(|values| values[slot] = f32::NAN);
        }
        head.step = step;
        resolution.slot(*head, 0)
    }

    /// The sampled seconds of each point of `query`, and its series.
    pub(crate) fn select(
        &self,
        query: &SeriesQuery,
        now_ms: u64,
    ) -> (Vec<f32>, BTreeMap<Key, Vec<f32>>) {
        let Layout { resolution, points, steps_per_point, last_step } = query.layout(now_ms);
        let head = self.heads[resolution.ring];
        let slot_of = |before_last: usize| {
            let age = head.step.checked_sub(last_step.checked_sub(before_last as u64)?)?;
            (age < resolution.steps as u64).then(|| resolution.slot(head, age as usize))
        };
        let slots: Vec<_> = (0..points * steps_per_point).rev().map(slot_of).collect();
        let condense = |values: &Slots, join: &dyn Fn(f32, f32) -> f32| -> Vec<f32> {
            let point = |slots: &[Option<usize>]| {
                slots.iter().flatten().map(|slot| values[*slot]).fold(f32::NAN, join)
            };
            slots.chunks(steps_per_point).map(point).collect()
        };
        // Series are added step by step, since the sum of their highest levels may never have been reached.
        let mut sums = BTreeMap::<Key, Slots>::new();
        for (key, values) in &self.series {
            for group in query.groups_of(key) {
                let total = sums.entry(group).or_insert_with(empty);
                slots
                    .iter()
                    .flatten()
                    .for_each(|&slot| total[slot] = sum(total[slot], values[slot]));
            }
        }
        let series = sums.into_iter().filter_map(|(key, values)| {
            let values = condense(&values, &|a, b| combine(key.metric, a, b));
            values.iter().any(|value| !value.is_nan()).then_some((key, values))
        });
        (condense(&self.seconds, &sum), series.collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn queries_do_not_take_the_series_of_commands() {
        let key = |metric, name: &str| Key { metric, subject: Some(name.to_owned()), part: None };
        let mut store = Store::default();
        let query = |number: usize| (key(Metric::PlainCalls, &number.to_string()), 1.0);
        store.record(10_000, 10.0, (0..=MESSAGES_MAX).map(query).collect());
        store.record(20_000, 10.0, vec![(key(Metric::Commands, "order"), 1.0)]);
        assert!(store.series.contains_key(&key(Metric::PlainCalls, OTHER)));
        assert!(store.series.contains_key(&key(Metric::Commands, "order")));
    }
}
