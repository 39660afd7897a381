//! Limits the requests that a server has at once. Each holds a *slot*, from its admission to the end of its response.
//!
//! A client decides how long its upload or its download takes. So that slow ones cannot keep all slots, a new request
//! that finds none takes that of a *transfer* which has lasted for [`SLOW_AFTER`]. Half of the slots are exempt, for
//! the oldest transfers, so that a busy moment does not end each long download.

use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker, ready};
use std::time::Duration;

use axum::BoxError;
use axum::body::{Body, Bytes, HttpBody};
use axum::response::Response;
use catga_host::Host;
use catga_runtime::Node;
use hyper::body::{Frame, SizeHint};
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::auth::access::AccessError;
use crate::request::body::SlotLost;

/// How long a transfer keeps its slot in any case.
const SLOW_AFTER: Duration = Duration::from_secs(1);

/// A connection buffers each frame whole, so longer ones are handed over in parts.
const PART_BYTES: usize = 64 << 10;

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
    /// The body of the request. It fails with [`SlotLost`] if the slot goes to another request.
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

/// Empty once the slot is lost. A connection does not poll a body while its client reads nothing, so the request that
/// takes the slot frees the memory.
type SharedFlow = Arc<Mutex<Option<Flow>>>;

type NextFrame = Option<Result<Frame<Bytes>, BoxError>>;

/// What a transfer holds.
struct Flow {
    held: Arc<Held>,
    body: Body,
    /// What is left of a long frame.
    rest: Bytes,
    reader: Option<Waker>,
}

/// A body that holds the slot of its request, and that another request can end.
struct Transfer {
    slots: Arc<Slots>,
    flow: SharedFlow,
    /// Set while it is among the open transfers.
    number: Option<u64>,
}

impl Transfer {
    /// It begins once the handler has to wait for the client.
    fn upload(held: &Arc<Held>, body: Body) -> Self {
        let flow = Flow { held: Arc::clone(held), body, rest: Bytes::new(), reader: None };
        let flow = Arc::new(Mutex::new(Some(flow)));
        Self { slots: Arc::clone(&held.slots), flow, number: None }
    }

    fn download(held: &Arc<Held>, body: Body) -> Self {
        let mut transfer = Self::upload(held, body);
        transfer.begin();
        transfer
    }

    fn begin(&mut self) {
        self.number.get_or_insert_with(|| self.slots.begin_transfer(&self.flow));
    }

    fn finish(&mut self) {
        if let Some(number) = self.number.take() {
            self.slots.finish_transfer(number);
        }
    }
}

impl Flow {
    /// Drops the body, and returns the permit of its request.
    fn end(self) -> Option<OwnedSemaphorePermit> {
        let permit = self.held.permit.lock().take();
        if let Some(reader) = self.reader {
            reader.wake();
        }
        permit
    }

    fn poll_part(&mut self, cx: &mut Context<'_>) -> Poll<NextFrame> {
        if self.rest.is_empty() {
            match ready!(Pin::new(&mut self.body).poll_frame(cx)) {
                Some(Ok(frame)) if frame.data_ref().is_some_and(|data| data.len() > PART_BYTES) => {
                    self.rest = frame.into_data().unwrap_or_default();
                }
                other => {
                    return Poll::Ready(other.map(|frame| frame.map_err(axum::Error::into_inner)));
                }
            }
        }
        // A copy, since a slice in the buffer of the connection would keep the whole frame in memory.
        let part = self.rest.split_to(self.rest.len().min(PART_BYTES));
        Poll::Ready(Some(Ok(Frame::data(Bytes::copy_from_slice(&part)))))
    }

    fn is_at_end(&self) -> bool {
        self.rest.is_empty() && self.body.is_end_stream()
    }
}

impl HttpBody for Transfer {
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<NextFrame> {
        let transfer = self.get_mut();
        let mut locked = transfer.flow.lock();
        let Some(flow) = &mut *locked else { return Poll::Ready(Some(Err(SlotLost.into()))) };
        let part = flow.poll_part(cx);
        let has_ended = flow.is_at_end() || matches!(part, Poll::Ready(None));
        flow.reader = part.is_pending().then(|| cx.waker().clone());
        drop(locked);
        if has_ended {
            transfer.finish();
        } else if part.is_pending() {
            transfer.begin();
        }
        part
    }

    fn is_end_stream(&self) -> bool {
        self.flow.lock().as_ref().is_some_and(Flow::is_at_end)
    }

    fn size_hint(&self) -> SizeHint {
        let left = |flow: &Flow| Some(flow.body.size_hint().exact()? + flow.rest.len() as u64);
        self.flow.lock().as_ref().and_then(left).map_or_else(SizeHint::new, SizeHint::with_exact)
    }
}

impl Drop for Transfer {
    fn drop(&mut self) {
        self.finish();
    }
}
