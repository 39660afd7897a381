use std::time::{Duration, Instant};

/// Measures how long no order was acknowledged after a kill.
#[derive(Debug, Default)]
pub(super) struct Outages {
    current: Option<Outage>,
    longest: Duration,
}

#[derive(Debug)]
struct Outage {
    since: Instant,
    /// When the process exited. Requests sent earlier may have been answered before the kill.
    exited: Instant,
}

impl Outages {
    /// Begins an outage: the kill was at `since`, and the process exited at `exited`.
    pub(super) fn begin(&mut self, since: Instant, exited: Instant) {
        // A second kill before any acknowledgement continues the same outage.
        let since = self.current.as_ref().map_or(since, |outage| outage.since);
        self.current = Some(Outage { since, exited });
    }

    /// Ends the outage if the acknowledged order was sent after the process had exited.
    pub(super) fn acknowledged(&mut self, sent: Instant) {
        if let Some(outage) = self.current.take_if(|outage| sent >= outage.exited) {
            self.longest = self.longest.max(outage.since.elapsed());
        }
    }

    pub(super) fn longest(&self) -> Duration {
        self.longest
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_order_sent_after_the_kill_ends_an_outage() {
        let mut outages = Outages::default();
        let before = Instant::now();
        let Some(since) = before.checked_sub(Duration::from_secs(5)) else { return };
        outages.begin(since, before);
        outages.acknowledged(since);
        assert_eq!(outages.longest(), Duration::ZERO, "the order was sent before the kill");
        outages.begin(before, before);
        outages.acknowledged(before);
        assert!(outages.longest() >= Duration::from_secs(5), "the first kill began the outage");
    }
}
