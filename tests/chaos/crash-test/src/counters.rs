use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Instant;

use catga_cli::client::{Answered, Call, Client};
use parking_lot::Mutex;

use crate::anomalies::Anomaly;
use crate::harness::Patience;
use crate::outages::Outages;
use crate::report::Report;

/// How long a request is retried before the crash test fails: many times the duration of a restart.
pub(super) const PATIENCE: Patience = Patience::secs(90).every_ms(20);

/// The counters of a crash test, which all of its clients share. No lock is held across an await.
#[derive(Debug, Default)]
pub(super) struct Counters {
    in_flight: AtomicUsize,
    pub(super) report: Mutex<Report>,
    pub(super) outages: Mutex<Outages>,
}

impl Counters {
    /// Retries `call` until a node answers it. If none does, it reports an anomaly and returns None.
    pub(super) async fn send(&self, client: &mut Client, call: &Call) -> Option<Answered> {
        self.in_flight.fetch_add(1, Ordering::Relaxed);
        let answered = PATIENCE.send(client, call).await;
        self.in_flight.fetch_sub(1, Ordering::Relaxed);
        let answered =
            answered.map_err(|why| self.add(Anomaly::Unexpected, why.to_string())).ok()?;
        self.report.lock().unanswered += answered.lost as usize;
        Some(answered)
    }

    /// Counts an acknowledged order, whose successful attempt was sent at `sent`.
    pub(super) fn count_acknowledged(&self, sent: Instant) {
        self.outages.lock().acknowledged(sent);
        self.report.lock().acknowledged += 1;
    }

    pub(super) fn acknowledged(&self) -> usize {
        self.report.lock().acknowledged
    }

    pub(super) fn in_flight(&self) -> usize {
        self.in_flight.load(Ordering::Relaxed)
    }

    pub(super) fn add(&self, anomaly: Anomaly, description: String) {
        self.report.lock().findings.add(anomaly, description);
    }
}
