//! Limits how many commands an inbox runs at once, when it reads them from a table in the program's own database. The
//! limit adapts to how long the commands take.
//!
//! Quick commands need a high limit, so that many of them share each sync of the journal. Slow commands may all be
//! waiting for one stream or one connection pool, and running more of them would only cause conflicts or timeouts.

use std::time::Duration;

use catga_host::Host;
use parking_lot::Mutex;
use tokio::sync::{Semaphore, SemaphorePermit};

/// The lowest limit, which is also the initial one.
const LIMIT_MIN: usize = 8;
const LIMIT_MAX: usize = 256;

/// An attempt that takes this long counts as slow. The value equals `STALL_TIMEOUT`, after which commands stop waiting
/// in a stream's queue that does not move.
const SLOW_ATTEMPT: Duration = Duration::from_millis(100);

/// A semaphore whose size adapts. Each slow attempt lowers the limit by one. Each quick attempt raises it by one, if
/// all permits are in use.
pub(super) struct AttemptLimit {
    permits: Semaphore,
    /// The number of all permits, free or in use.
    limit: Mutex<usize>,
}

/// Counts as a running attempt. Dropping it ends the attempt, and adapts the limit.
pub(super) struct AttemptPermit<'a> {
    issuer: &'a AttemptLimit,
    /// An `Option`, so that `drop` can take the permit and forget it.
    permit: Option<SemaphorePermit<'a>>,
    host: &'a dyn Host,
    began_at: Duration,
}

impl AttemptLimit {
    pub(super) fn new() -> Self {
        Self { permits: Semaphore::new(LIMIT_MIN), limit: Mutex::new(LIMIT_MIN) }
    }

    /// Waits until another attempt may begin.
    pub(super) async fn acquire<'a>(&'a self, host: &'a dyn Host) -> AttemptPermit<'a> {
        let permit = self.permits.acquire().await.ok();
        AttemptPermit { issuer: self, permit, host, began_at: host.now() }
    }
}

impl Drop for AttemptPermit<'_> {
    fn drop(&mut self) {
        let is_slow = self.host.now().saturating_sub(self.began_at) >= SLOW_ATTEMPT;
        let permits = &self.issuer.permits;
        let mut limit = self.issuer.limit.lock();

        if is_slow {
            if *limit > LIMIT_MIN
                && let Some(permit) = self.permit.take()
            {
                permit.forget();
                *limit -= 1;
            }
        } else if *limit < LIMIT_MAX && permits.available_permits() == 0 {
            permits.add_permits(1);
            *limit += 1;
        }
    }
}
