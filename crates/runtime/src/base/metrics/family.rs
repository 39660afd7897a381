//! [`Family`], a metric with labels, such as one counter for each subscriber.
//!
//! It replaces the `Family` of prometheus-client, which compiles a separate hash map for each type of labels. Here,
//! all labels are strings, and they are kept in a sorted vector.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use parking_lot::Mutex;
use prometheus_client::encoding::{EncodeMetric, MetricEncoder};
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::{MetricType, TypedMetric};

/// The name and the value of a label.
type Label<V = String> = (&'static str, V);

/// One metric for each set of labels. Clones of a family share its metrics.
///
/// All sets must have the same label names in the same order, because only their values are compared.
#[derive(Clone)]
pub(crate) struct Family<M> {
    series: Arc<Mutex<Series<M>>>,
    /// Creates the metric for a new set of labels.
    create: fn() -> M,
}

/// The sets of labels and their metrics. They are two parallel vectors, so that the search among the labels is not
/// compiled again for each type of metric.
struct Series<M> {
    /// Sorted by the values of the labels.
    label_sets: Vec<Vec<Label>>,
    /// The metric of the label set with the same index.
    metrics: Vec<M>,
}

impl<M> Series<M> {
    fn empty() -> Self {
        Self { label_sets: Vec::new(), metrics: Vec::new() }
    }
}

impl<M: Clone> Family<M> {
    pub(crate) fn new(create: fn() -> M) -> Self {
        Self { series: Arc::new(Mutex::new(Series::empty())), create }
    }

    /// Returns a handle to the metric with these `labels`, and creates the metric on first use.
    pub(crate) fn get_or_create(&self, labels: &[Label<impl AsRef<str>>]) -> M {
        let Series { label_sets, metrics } = &mut *self.series.lock();
        let index = find_or_add(label_sets, labels);
        let is_new = label_sets.len() > metrics.len();
        if is_new {
            metrics.insert(index, (self.create)());
        }
        metrics[index].clone()
    }

    /// Removes all metrics of the family.
    pub(crate) fn clear(&self) {
        *self.series.lock() = Series::empty();
    }
}

/// Returns the index of `labels` in the sorted `label_sets`, and inserts them if they are missing.
fn find_or_add(label_sets: &mut Vec<Vec<Label>>, labels: &[Label<impl AsRef<str>>]) -> usize {
    let found = label_sets.binary_search_by(|known| {
        let known_values = known.iter().map(|(_, value)| value.as_str());
        known_values.cmp(labels.iter().map(|(_, value)| value.as_ref()))
    });
    found.unwrap_or_else(|index| {
        let owned = labels.iter().map(|(name, value)| (*name, value.as_ref().to_owned()));
        label_sets.insert(index, owned.collect());
        index
    })
}

impl Family<Gauge> {
    pub(crate) fn set(&self, labels: &[Label<&str>], value: u64) {
        self.get_or_create(labels).set(super::gauge_value(value));
    }
}

impl Family<Counter> {
    /// Sets a counter to `count`, a total that another component keeps. The counter never decreases.
    pub(crate) fn raise_to(&self, labels: &[Label<&str>], count: u64) {
        self.get_or_create(labels).inner().fetch_max(count, Ordering::Relaxed);
    }
}

impl<M: Clone + Default> Default for Family<M> {
    fn default() -> Self {
        Self::new(M::default)
    }
}

impl<M: EncodeMetric + TypedMetric> EncodeMetric for Family<M> {
    fn encode(&self, mut encoder: MetricEncoder<'_>) -> fmt::Result {
        let Series { label_sets, metrics } = &*self.series.lock();
        for (index, labels) in label_sets.iter().enumerate() {
            metrics[index].encode(encoder.encode_family(labels)?)?;
        }
        Ok(())
    }

    fn metric_type(&self) -> MetricType {
        M::TYPE
    }

    fn is_empty(&self) -> bool {
        self.series.lock().label_sets.is_empty()
    }
}

catga_host::debug_fields!(Family<M> { .. });

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_set_of_labels_keeps_its_metric() {
        let family = Family::<Counter>::default();
        let count = |name: &str| family.get_or_create(&[("kind", "same"), ("name", name)]).inc();
        assert_eq!(["b", "b", "a", "c", "b", "a"].map(count), [0, 1, 0, 0, 2, 1]);
        family.clear();
        assert!(family.is_empty());
    }
}
