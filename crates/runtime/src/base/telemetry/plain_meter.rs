//! Counts and times the calls of handlers without a `Tx`: all queries, and such commands.
//!
//! These calls may take only nanoseconds, so a node measures them only once it records for operators. A call then reads
//! the clock twice and adds to two counters. It takes no lock, and does not allocate.

use std::fmt;
use std::pin::Pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll, ready};

use catga_host::Host;
use catga_vocabulary::{Call, Class, Layer, Settled};
use prometheus_client::encoding::{EncodeMetric, MetricEncoder, NoLabelSet};
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::{MetricType, TypedMetric};
use prometheus_client::registry::{Registry, Unit};

use crate::base::metrics::FixedFamily;

/// The upper bound of the first bucket, as for commands with a `Tx`. Each further bucket doubles it.
const FIRST_BUCKET_NANOS: u64 = 50_000;

/// The number of buckets. The last has no upper bound.
const BUCKETS: usize = 20;

/// The metrics of all handlers without a `Tx`.
#[derive(Debug, Default)]
pub(crate) struct PlainMetrics {
    /// Unset while the node does not measure.
    clock: Arc<OnceLock<Arc<dyn Host>>>,
    durations: FixedFamily<Durations>,
    faults: FixedFamily<Counter>,
}

/// The layer that measures the calls of one handler.
pub(crate) struct PlainMeter {
    clock: Arc<OnceLock<Arc<dyn Host>>>,
    durations: Durations,
    faults: Counter,
}

/// A histogram without the lock of the library's, for which the queries of all threads would wait.
#[derive(Clone, Debug, Default)]
struct Durations(Arc<DurationCounts>);

#[derive(Debug, Default)]
struct DurationCounts {
    total_nanos: AtomicU64,
    calls: [AtomicU64; BUCKETS],
}

/// A call that is being measured. Dropping it counts the call.
struct RunningCall<'m> {
    meter: &'m PlainMeter,
    started_nanos: u64,
    /// True until the answer, so that a panic or a missed deadline counts as a fault.
    has_failed: bool,
}

pin_project_lite::pin_project! {
    /// The future of [`PlainMeter`]. An `async` block would store the call twice, and may then need an allocation.
    struct Metered<'m, F> {
        #[pin]
        future: F,
        running: Option<RunningCall<'m>>,
    }
}

impl PlainMetrics {
    /// The layer for the handler of `message`.
    pub(crate) fn meter(&self, message: &'static str) -> PlainMeter {
        let label = [("message", message)];
        PlainMeter {
            clock: self.clock.clone(),
            durations: self.durations.get_or_create_owned(&label),
            faults: self.faults.get_or_create_owned(&label),
        }
    }

    /// Begins to measure, and adds the metrics to `registry`. Further calls have no effect.
    pub(crate) fn start(&self, host: &Arc<dyn Host>, registry: &mut Registry) {
        if self.clock.set(host.clone()).is_ok() {
            let help = "Time from the call to the answer of a query, or of a command without a Tx";
            let durations = self.durations.clone();
            registry.register_with_unit("plain_call_duration", help, Unit::Seconds, durations);
            let help = "Queries and commands without a Tx that ended in a fault, or were dropped";
            registry.register("plain_call_faults", help, self.faults.clone());
        }
    }
}

impl PlainMeter {
    /// `None` while the node does not measure.
    #[inline]
    fn now_nanos(&self) -> Option<u64> {
        Some(self.clock.get()?.now().as_nanos() as u64)
    }
}

impl Layer for PlainMeter {
    #[inline]
    fn around<C: Call>(&self, call: C) -> impl Future<Output = C::Outcome> + Send {
        let begin = |started_nanos| RunningCall { meter: self, started_nanos, has_failed: true };
        Metered { running: self.now_nanos().map(begin), future: call.proceed() }
    }
}

impl<F: Future<Output: Settled>> Future for Metered<'_, F> {
    type Output = F::Output;

    #[inline]
    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<F::Output> {
        let this = self.project();
        let outcome = ready!(this.future.poll(cx));
        if let Some(mut running) = this.running.take() {
            running.has_failed = matches!(outcome.class(), Class::Failed(_));
            drop(running);
        }
        Poll::Ready(outcome)
    }
}

impl Drop for RunningCall<'_> {
    fn drop(&mut self) {
        let nanos = self.meter.now_nanos().unwrap_or_default().saturating_sub(self.started_nanos);
        let bucket = nanos.div_ceil(FIRST_BUCKET_NANOS).next_power_of_two().ilog2() as usize;
        let counts = &self.meter.durations.0;
        counts.total_nanos.fetch_add(nanos, Ordering::Relaxed);
        counts.calls[bucket.min(BUCKETS - 1)].fetch_add(1, Ordering::Relaxed);
        if self.has_failed {
            self.meter.faults.inc();
        }
    }
}

impl TypedMetric for Durations {
    const TYPE: MetricType = MetricType::Histogram;
}

impl EncodeMetric for Durations {
    fn encode(&self, mut encoder: MetricEncoder<'_>) -> fmt::Result {
        let mut buckets: [(f64, u64); BUCKETS] = std::array::from_fn(|bucket| {
            let bound = (FIRST_BUCKET_NANOS << bucket) as f64 / 1e9;
            (bound, self.0.calls[bucket].load(Ordering::Relaxed))
        });
        buckets[BUCKETS - 1].0 = f64::INFINITY;
        let seconds = self.0.total_nanos.load(Ordering::Relaxed) as f64 / 1e9;
        let calls = buckets.iter().map(|(_, calls)| calls).sum();
        encoder.encode_histogram::<NoLabelSet>(seconds, calls, &buckets, None)
    }

    fn metric_type(&self) -> MetricType {
        Self::TYPE
    }
}
