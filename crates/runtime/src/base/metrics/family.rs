//! Metrics with labels. The `Family` of prometheus-client compiles a hash map for each type of labels.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use parking_lot::Mutex;
use prometheus_client::encoding::{EncodeMetric, MetricEncoder};
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::{MetricType, TypedMetric};

type Label<V = String> = (&'static str, V);

/// One metric for each set of labels. All sets must have the same names. Clones share the metrics.
#[derive(Clone)]
pub(crate) struct Family<M> {
    /// The labels, in the order of their values, and the metric of each.
    series: Arc<Mutex<Series<M>>>,
    create: fn() -> M,
}

type Series<M> = (Vec<Vec<Label>>, Vec<M>);

impl<M: Clone> Family<M> {
    pub(crate) fn new(create: fn() -> M) -> Self {
        Self { series: Arc::default(), create }
    }

    pub(crate) fn get_or_create(&self, labels: &[Label<impl AsRef<str>>]) -> M {
        let (all, metrics) = &mut *self.series.lock();
        let index = find_or_add(all, labels);
        if all.len() > metrics.len() {
            metrics.insert(index, (self.create)());
        }
        metrics[index].clone()
    }

    pub(crate) fn clear(&self) {
        *self.series.lock() = Series::default();
    }
}

fn find_or_add(all: &mut Vec<Vec<Label>>, labels: &[Label<impl AsRef<str>>]) -> usize {
    let values = || labels.iter().map(|it| it.1.as_ref());
    let found = all.binary_search_by(|known| known.iter().map(|it| it.1.as_str()).cmp(values()));
    found.unwrap_or_else(|index| {
        all.insert(index, labels.iter().map(|it| (it.0, it.1.as_ref().to_owned())).collect());
        index
    })
}

impl Family<Gauge> {
    pub(crate) fn set(&self, labels: &[Label<&str>], value: u64) {
        self.get_or_create(labels).set(super::gauge_value(value));
    }
}

impl Family<Counter> {
    /// Copies what is counted elsewhere.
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
        let (all, metrics) = &*self.series.lock();
        for (index, labels) in all.iter().enumerate() {
            metrics[index].encode(encoder.encode_family(labels)?)?;
        }
        Ok(())
    }

    fn metric_type(&self) -> MetricType {
        M::TYPE
    }

    fn is_empty(&self) -> bool {
        self.series.lock().0.is_empty()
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
