#![expect(
    clippy::new_without_default,
    clippy::len_without_is_empty,
    reason = "no benchmark would call these"
)]

use std::mem;
use std::sync::Arc;
use std::time::Duration;

use hdrhistogram::Histogram;
use parking_lot::Mutex;

/// A histogram of latencies with three significant digits.
#[derive(Clone, Debug)]
pub struct Latency(Histogram<u64>);

impl Latency {
    pub fn new() -> Self {
        // Longer latencies count as a minute.
        let histogram = Histogram::new_with_bounds(1, 60_000_000_000, 3);
        Self(histogram.expect("the bounds are valid"))
    }

    pub fn record(&mut self, took: Duration) {
        self.0.saturating_record(u64::try_from(took.as_nanos()).unwrap_or(u64::MAX));
    }

    pub fn len(&self) -> u64 {
        self.0.len()
    }

    /// Returns a quantile in microseconds.
    pub fn us(&self, quantile: f64) -> f64 {
        self.0.value_at_quantile(quantile) as f64 / 1e3
    }
}

/// A histogram shared by all clients, because one per client would use too much memory.
#[derive(Clone, Debug)]
pub struct SharedLatency(Arc<Mutex<Latency>>);

/// Buffer of one client.
#[derive(Debug)]
pub struct Recorder {
    shared: SharedLatency,
    noted: Vec<Duration>,
}

/// Buffer size, large enough to avoid contention for the lock.
const NOTED_MAX: usize = 256;

impl SharedLatency {
    pub fn new() -> Self {
        Self(Arc::new(Mutex::new(Latency::new())))
    }

    pub fn recorder(&self) -> Recorder {
        Recorder { shared: self.clone(), noted: Vec::with_capacity(NOTED_MAX) }
    }

    /// Returns the histogram after all clients have ended.
    pub fn take(&self) -> Latency {
        mem::replace(&mut self.0.lock(), Latency::new())
    }
}

impl Recorder {
    pub fn record(&mut self, took: Duration) {
        self.noted.push(took);
        if self.noted.len() == NOTED_MAX {
            self.flush();
        }
    }

    fn flush(&mut self) {
        let mut latency = self.shared.0.lock();
        self.noted.drain(..).for_each(|took| latency.record(took));
    }
}

impl Drop for Recorder {
    fn drop(&mut self) {
        self.flush();
    }
}
