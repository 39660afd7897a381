use std::fmt;
use std::time::Duration;

use crate::Span;

/// Sends spans to a collector.
pub(crate) trait Exporter: fmt::Debug + Send + Sync {
    /// Queues all of `spans`, or drops all of them. It never waits for the collector.
    fn export(&self, spans: Vec<Span>);

    /// How many spans were dropped.
    fn lost_spans(&self) -> u64;

    /// Sends what is queued, for at most `wait`, and stops.
    fn shut_down(&self, wait: Duration);
}
