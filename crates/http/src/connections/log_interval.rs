use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// Rate-limits a per-connection log line to once a minute.
#[derive(Debug, Default)]
pub(crate) struct LogInterval {
    /// In milliseconds on the host's clock.
    next: AtomicU64,
}

const INTERVAL: Duration = Duration::from_secs(60);

impl LogInterval {
    /// True if the line may be written `now`.
    pub(crate) fn is_due(&self, now: Duration) -> bool {
        let is_due = |next| (millis(now) >= next).then(|| millis(now + INTERVAL));
        self.next.try_update(Ordering::Relaxed, Ordering::Relaxed, is_due).is_ok()
    }
}

fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_is_due_once_in_each_interval() {
        let interval = LogInterval::default();
        let due = [0, 1, 59, 60, 61, 300].map(|at| interval.is_due(Duration::from_secs(at)));
        assert_eq!(due, [true, false, false, true, false, true]);
    }
}
