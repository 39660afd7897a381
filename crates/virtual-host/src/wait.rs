use std::time::Duration;

use tokio::time::{Instant, sleep};

/// Checks a condition repeatedly until it holds, and panics after a time limit.
///
/// The asynchronous methods use the clock of the runtime, which is virtual in [`run`](crate::run()).
///
/// ```
/// use catga_virtual_host::Wait;
///
/// const WAIT: Wait = Wait::secs(30).every_ms(10);
///
/// let worker = std::thread::spawn(|| {});
/// WAIT.blocking_until("the worker has ended", || worker.is_finished());
/// ```
#[derive(Clone, Copy, Debug)]
pub struct Wait {
    limit: Duration,
    interval: Duration,
}

impl Wait {
    /// Waits at most `limit` seconds, and checks every 5 ms.
    pub const fn secs(limit: u64) -> Self {
        Self { limit: Duration::from_secs(limit), interval: Duration::from_millis(5) }
    }

    /// Sets the time between two checks.
    pub const fn every_ms(self, interval: u64) -> Self {
        Self { interval: Duration::from_millis(interval), ..self }
    }

    /// Waits until `holds`. The panic after the limit names `what`.
    pub async fn until(self, what: &str, mut holds: impl FnMut() -> bool) {
        self.until_async(what, async || holds()).await;
    }

    /// Like [`until`](Self::until), with a condition that awaits. The limit does not interrupt a check.
    pub async fn until_async(self, what: &str, mut holds: impl AsyncFnMut() -> bool) {
        let start = Instant::now();
        while !holds().await {
            assert!(start.elapsed() < self.limit, "timed out waiting until {what}");
            sleep(self.interval).await;
        }
    }

    /// Like [`until`](Self::until), but blocks the thread, in real time.
    #[track_caller]
    pub fn blocking_until(self, what: &str, mut holds: impl FnMut() -> bool) {
        let start = std::time::Instant::now();
        while !holds() {
            assert!(start.elapsed() < self.limit, "timed out waiting until {what}");
            std::thread::sleep(self.interval);
        }
    }
}
