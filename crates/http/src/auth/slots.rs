//! Limits the requests that a server works on at once. Each holds a *slot*, which is free again once it is dropped.
//!
//! A request holds no slot while it waits for its own body. Otherwise 500 clients that send a byte now and then would
//! take all of 500 slots.

use std::pin::Pin;
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, ready};

use axum::body::{Body, Bytes, HttpBody};
use axum::extract::Request;
use axum::response::Response;
use catga_host::BoxFuture;
use catga_runtime::Node;
use hyper::body::{Frame, SizeHint};
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::auth::access::AccessError;
use crate::base::middleware::Next;

pub(crate) type Slot = OwnedSemaphorePermit;

/// The slots of one server.
pub(crate) struct Slots {
    free: Arc<Semaphore>,
    most: usize,
}

impl Slots {
    /// Creates `most` slots, and adds their use to the health and the metrics of `node`.
    pub(crate) fn start(node: &Node, most: usize) -> Self {
        let most = most.min(Semaphore::MAX_PERMITS);
        let free = Arc::new(Semaphore::new(most));
        let watched = Arc::downgrade(&free);
        node.register_table("concurrent requests", move || {
            Some((most - watched.upgrade()?.available_permits(), most))
        });
        Self { free, most }
    }

    /// # Errors
    /// When no slot is free.
    pub(crate) fn take(&self) -> Result<Slot, AccessError> {
        Arc::clone(&self.free).try_acquire_owned().map_err(|_| {
            let most = self.most;
            AccessError::Overloaded(format!(
                "this node has reached its limit of {most} concurrent requests"
            ))
        })
    }
}

/// Runs an axum handler of the program in `slot`, until the head of its response is ready.
pub(crate) async fn run_in(slot: Slot, mut request: Request, next: Next) -> Response {
    let free = Arc::clone(slot.semaphore());
    let held = Arc::new(Mutex::new(Some(slot)));
    if !request.body().is_end_stream() {
        let held = Arc::downgrade(&held);
        request = request.map(|body| Body::new(YieldingBody { body, held, free, arrived: None }));
    }
    next.run(request).await
}

/// A request body that frees the slot of its handler while the client is silent.
///
/// Once more of the body arrives, the handler waits for a slot, ahead of all new requests. A refusal would be too late,
/// since the handler has begun.
struct YieldingBody {
    body: Body,
    /// The slot of the handler. The handler may return before the body ends, as a proxy does.
    held: Weak<Mutex<Option<Slot>>>,
    free: Arc<Semaphore>,
    arrived: Option<Arrived>,
}

/// What the handler gets once it has a slot again.
struct Arrived {
    frame: NextFrame,
    slot: BoxFuture<'static, Option<Slot>>,
}

type NextFrame = Option<Result<Frame<Bytes>, axum::Error>>;

impl HttpBody for YieldingBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<NextFrame> {
        let Self { body, held, free, arrived } = self.get_mut();
        let Some(held) = held.upgrade() else {
            return match arrived.take() {
                Some(arrived) => Poll::Ready(arrived.frame),
                None => Pin::new(body).poll_frame(cx),
            };
        };
        let waiting = match arrived {
            Some(waiting) => waiting,
            None => {
                let Poll::Ready(frame) = Pin::new(body).poll_frame(cx) else {
                    *held.lock() = None;
                    return Poll::Pending;
                };
                if held.lock().is_some() {
                    return Poll::Ready(frame);
                }
                let free = Arc::clone(free);
                let slot = Box::pin(async move { free.acquire_owned().await.ok() });
                arrived.insert(Arrived { frame, slot })
            }
        };
        let slot = ready!(waiting.slot.as_mut().poll(cx));
        *held.lock() = slot;
        Poll::Ready(arrived.take().and_then(|arrived| arrived.frame))
    }

    fn is_end_stream(&self) -> bool {
        self.arrived.is_none() && self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        if self.arrived.is_some() { SizeHint::default() } else { self.body.size_hint() }
    }
}
