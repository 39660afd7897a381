//! How many rows of a table an inbox runs at once.
//!
//! Quick commands need many, to share the syncs of the journal. Slow ones may wait for one stream or one pool, and
//! more of them would only conflict or time out.

use std::time::Duration;

use catga_host::Host;
use parking_lot::Mutex;
use tokio::sync::{Semaphore, SemaphorePermit};

const LEAST: usize = 8;
const MOST: usize = 256;

/// Commands on one stream stop waiting for each other after this time.
const SLOW: Duration = Duration::from_millis(100);

/// Each slow attempt lowers the limit by one. Each quick one raises it by one, if it was reached.
pub(crate) struct AttemptLimit {
    permits: Semaphore,
    limit: Mutex<usize>,
}

/// Counts as a running attempt until it is dropped.
pub(super) struct Turn<'a> {
    of: &'a AttemptLimit,
    permit: Option<SemaphorePermit<'a>>,
    host: &'a dyn Host,
    began: Duration,
}

impl AttemptLimit {
    pub(crate) fn new() -> Self {
        Self { permits: Semaphore::new(LEAST), limit: Mutex::new(LEAST) }
    }

    pub(super) async fn turn<'a>(&'a self, host: &'a dyn Host) -> Turn<'a> {
        let permit = self.permits.acquire().await.ok();
        Turn { of: self, permit, host, began: host.now() }
    }
}

impl Drop for Turn<'_> {
    fn drop(&mut self) {
        let is_slow = self.host.now().saturating_sub(self.began) >= SLOW;
        let mut limit = self.of.limit.lock();
        if let Some(permit) = self.permit.take_if(|_| is_slow && *limit > LEAST) {
            permit.forget();
            *limit -= 1;
        } else if !is_slow && *limit < MOST && self.of.permits.available_permits() == 0 {
            self.of.permits.add_permits(1);
            *limit += 1;
        }
    }
}
