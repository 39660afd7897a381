//! Limits the commands in flight on this node with the permits of a semaphore.
//!
//! A command holds its permits from its admission to its end. A node that shuts down therefore waits for its commands
//! by acquiring all permits.

use std::time::Duration;

use catga_host::timeout;
use catga_vocabulary::Fault;
use tokio::sync::SemaphorePermit;

use super::Admission;
use super::backlog::BacklogEntry;
use crate::base::lifecycle::shutting_down;

/// How many bytes of payload count as one more command against `limits.in_flight`.
const PAYLOAD_PER_PERMIT: usize = 16 << 10;

impl Admission {
    /// The number of permits that a command needs. It never exceeds the total, or the command could never run.
    pub(super) fn permits_for(&self, payload_bytes: usize) -> u32 {
        let needed = 1 + payload_bytes / PAYLOAD_PER_PERMIT;
        u32::try_from(needed.min(self.node.limits.in_flight)).unwrap_or(u32::MAX)
    }

    /// Waits for `needed` permits, for at most `limits.queue_wait` and not beyond the deadline `until`.
    #[cold]
    pub(super) async fn wait_for_permit(
        &self,
        name: &str,
        entry: &BacklogEntry<'_>,
        needed: u32,
        until: Duration,
    ) -> Result<SemaphorePermit<'_>, Fault> {
        let _waiting = entry.count_as_waiting();
        let remaining = until.saturating_sub(self.node.host.now());
        let wait = self.node.limits.queue_wait.min(remaining);

        let acquired = timeout(&*self.node.host, wait, self.permits.acquire_many(needed)).await;
        match acquired {
            Ok(Ok(permit)) => Ok(permit),
            // `close` has run: the node is shutting down, and its last commands have ended.
            Ok(Err(_closed)) => Err(shutting_down()),
            Err(_elapsed) => {
                entry.count_permit_timeout();
                self.warn_of_permit_timeouts();
                let message = format!(
                    "`{name}` waited {wait:?} while {} commands were in flight \
                     (`limits.in_flight`); try again later",
                    self.node.limits.in_flight
                );
                Err(Fault::no_room(message).with_retry_after(wait))
            }
        }
    }

    fn warn_of_permit_timeouts(&self) {
        if self.backlog.is_warning_due(self.node.host.now()) {
            let node = &self.node.name;
            let in_flight = self.node.limits.in_flight;
            tracing::warn!(%node, in_flight, "overloaded: commands time out waiting at `limits.in_flight`");
        }
    }

    /// Stops admitting the commands of peers, and waits until no command is in flight.
    pub(crate) async fn idle(&self) {
        // Peers are turned away first. Otherwise their commands would queue behind the wait for all permits, and fail
        // as overloaded.
        self.node.lifecycle.leave();
        let _all = self.all_permits().await;
    }

    /// Waits until no command is in flight. No command is admitted afterwards.
    pub(crate) async fn close(&self) {
        let _all = self.all_permits().await;
        self.permits.close();
    }

    /// Waits for all permits. Returns `None` if the semaphore is already closed.
    async fn all_permits(&self) -> Option<SemaphorePermit<'_>> {
        let all = u32::try_from(self.node.limits.in_flight).unwrap_or(u32::MAX);
        self.permits.acquire_many(all).await.ok()
    }
}
