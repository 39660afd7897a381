//! Limits the requests that a server has at once. Each holds a *slot*, from its admission to the end of its response.
//!
//! A client decides how long its upload or its download takes. So that slow ones cannot keep all slots, a new request
//! that finds none takes that of a *transfer* which has lasted for [`SLOW_AFTER`]. Half of the slots are exempt, for
//! the oldest transfers, so that a busy moment does not end each long download.

mod transfer;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use axum::body::{Body, HttpBody};
use axum::response::Response;
use catga_host::Host;
use catga_runtime::Node;
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use self::transfer::{SharedFlow, Transfer};
use crate::auth::access::AccessError;

/// How long a transfer keeps its slot in any case.
const SLOW_AFTER: Duration = Duration::from_secs(1);

/// The slots of one server.
pub(crate) struct Slots {
    free: Arc<Semaphore>,
    most: usize,
    host: Arc<dyn Host>,
    transfers: Mutex<Transfers>,
}

/// The open transfers, numbered in the order in which they began.
#[derive(Default)]
struct Transfers {
    begun: u64,
    open: BTreeMap<u64, (Duration, SharedFlow)>,
}

/// The slot of one request. It is free again once the handler and both bodies have dropped it.
#[derive(Clone, Default)]
pub(crate) struct Slot(Option<Arc<Held>>);

struct Held {
    slots: Arc<Slots>,
    /// None once another request has taken it.
    permit: Mutex<Option<OwnedSemaphorePermit>>,
}

impl Slots {
    /// Creates `most` slots, and adds their use to the health and the metrics of `node`.
    pub(crate) fn start(node: &Node, most: usize) -> Arc<Self> {
        let most = most.min(Semaphore::MAX_PERMITS);
        let free = Arc::new(Semaphore::new(most));
        let watched = Arc::downgrade(&free);
        node.register_table("concurrent requests", move || {
            Some((most - watched.upgrade()?.available_permits(), most))
        });
        Arc::new(Self { free, most, host: Arc::clone(node.host()), transfers: Mutex::default() })
    }

    /// # Errors
    /// When no slot is free, and no slow transfer has to give up its own.
    pub(crate) async fn take(self: &Arc<Self>) -> Result<Slot, AccessError> {
        let free = Arc::clone(&self.free).try_acquire_owned().ok();
        let Some(permit) = free.or_else(|| self.end_slow_transfer()) else {
            let most = self.most;
            return Err(AccessError::Overloaded(format!(
                "this node has reached its limit of {most} concurrent requests"
            )));
        };
        // The requests that wait for a thread must count too. If each ran to its end at once, a handler that awaits
        // nothing would never meet the limit.
        tokio::task::yield_now().await;
        let held = Held { slots: Arc::clone(self), permit: Mutex::new(Some(permit)) };
        Ok(Slot(Some(Arc::new(held))))
    }

    fn end_slow_transfer(&self) -> Option<OwnedSemaphorePermit> {
        let flow = {
            let mut transfers = self.transfers.lock();
            let (&number, (began, flow)) = transfers.open.iter().nth(self.most / 2)?;
            if self.host.now() < *began + SLOW_AFTER {
                return None;
            }
            // Only `try_lock`: the task that polls the body has its lock, and may be waiting for `transfers`.
            let flow = flow.try_lock()?.take();
            transfers.open.remove(&number);
            flow
        };
        // Outside of the lock, since one body may own another.
        flow?.end()
    }

    fn begin_transfer(&self, flow: &SharedFlow) -> u64 {
        let mut transfers = self.transfers.lock();
        transfers.begun += 1;
        let number = transfers.begun;
        transfers.open.insert(number, (self.host.now(), Arc::clone(flow)));
        number
    }

    fn finish_transfer(&self, number: u64) {
        self.transfers.lock().open.remove(&number);
    }
}

impl Slot {
    /// The body of the request. It fails with [`SlotLost`](crate::request::body::SlotLost) if the slot goes to another
    /// request.
    pub(crate) fn receive(&self, body: Body) -> Body {
        match &self.0 {
            Some(held) if !body.is_end_stream() => Body::new(Transfer::upload(held, body)),
            _ => body,
        }
    }

    /// Lets `response` hold the slot until the connection has taken its last byte. A stream of events has no last byte,
    /// and holds none.
    pub(crate) fn send(self, response: Response) -> Response {
        match &self.0 {
            Some(held) if !response.body().is_end_stream() && !is_event_stream(&response) => {
                response.map(|body| Body::new(Transfer::download(held, body)))
            }
            _ => response,
        }
    }
}

fn is_event_stream(response: &Response) -> bool {
    let media = response.headers().get(axum::http::header::CONTENT_TYPE);
    media.is_some_and(|media| media.as_bytes().starts_with(b"text/event-stream"))
}
