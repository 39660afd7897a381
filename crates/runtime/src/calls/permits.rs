//! Bounds the open calls to one application, and the calls that wait to be sent.

use std::time::Duration;

use catga_calls::{CallRequest, Roster, header};
use tokio::sync::{Semaphore, SemaphorePermit};

use crate::base::context::NodeContext;

/// The most open calls of one kind.
pub(super) const OPEN_MAX: usize = 1024;

/// The most calls of one kind that wait for a permit.
const QUEUED_MAX: usize = 65_536;

/// A waiting call counts once more for each of these bytes in its body, which bounds the memory of the queue.
const BYTES_PER_CALL: usize = 4 << 10;

/// Each kind has its own permits, so that a burst of one kind does not starve the others.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum CallKind {
    /// A command or a query for which a caller waits.
    Direct,
    /// A send or a step.
    Job,
    /// Catga's own queries for the callee's events and for its description.
    Polling,
}

/// The limits of one kind of call.
#[derive(Debug)]
pub(super) struct Permits {
    open: Semaphore,
    queued: Semaphore,
}

impl CallKind {
    pub(super) fn of(request: &CallRequest) -> Self {
        let is_polling = [Roster::CONTRACT, Roster::LONG_POLL].contains(&&*request.name);
        match request.headers.get(header::JOB_SINCE) {
            Some(_) => Self::Job,
            None if is_polling => Self::Polling,
            None => Self::Direct,
        }
    }
}

impl Permits {
    pub(super) fn new() -> Self {
        Self { open: Semaphore::new(OPEN_MAX), queued: Semaphore::new(QUEUED_MAX) }
    }

    /// Waits in FIFO order, and returns the permit with what is left of `within`. The last tenth of that time is kept
    /// for the callee, since a command that is sent at its deadline ends in doubt.
    pub(super) async fn acquire(
        &self,
        node: &NodeContext,
        bytes: usize,
        within: Duration,
    ) -> Option<(SemaphorePermit<'_>, Duration)> {
        if let Ok(permit) = self.open.try_acquire() {
            return Some((permit, within));
        }
        let weight = u32::try_from(1 + bytes / BYTES_PER_CALL).ok()?;
        let _queued = self.queued.try_acquire_many(weight).ok()?;
        let began = node.host.now();
        let until = began.saturating_add(within - within / 10);
        let permit = node.deadlines.by(until, self.open.acquire()).await.ok()?.ok()?;
        Some((permit, within.saturating_sub(node.host.now() - began)))
    }
}
