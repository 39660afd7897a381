//! Bounds the open calls to one application, and the calls that wait to be sent.

use std::time::Duration;

use catga_calls::{CallRequest, Roster, header};
use tokio::sync::{Semaphore, SemaphorePermit};

use crate::base::context::NodeContext;

/// At most this many calls of one `CallKind` are open at a time.
pub(super) const OPEN_MAX: usize = 1024;

/// At most this many calls of one `CallKind` wait for a permit.
const QUEUED_MAX: usize = 65_536;

/// A waiting call takes one extra place in the queue per this many bytes of its body. That bounds the queue's memory.
const BYTES_PER_CALL: usize = 4 << 10;

/// Each kind has its own permits, so that a burst of one kind does not starve the others.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum CallKind {
    /// A command or a query whose answer the calling code awaits.
    Direct,
    /// A job or a step.
    Work,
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
            Some(_) => Self::Work,
            None if is_polling => Self::Polling,
            None => Self::Direct,
        }
    }
}

impl Permits {
    pub(super) fn new() -> Self {
        Self { open: Semaphore::new(OPEN_MAX), queued: Semaphore::new(QUEUED_MAX) }
    }

    /// Waits in FIFO order, and returns the permit with what is left of `within`. Gives up when only a tenth of that
    /// time is left: a command that is sent just before its deadline would time out with an unknown outcome.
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
