//! Ends a stream whose client takes nothing of its response.
//!
//! Such a client blocks no write, since it only withholds the window of the stream. hyper then stops polling the body,
//! so the body tells the task of its stream how far it is.

use std::cell::Cell;
use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use axum::body::{Body, HttpBody};
use bytes::Bytes;
use catga_host::{BoxFuture, Host};
use hyper::body::{Frame, SizeHint};
use hyper::rt::Executor;

use super::activity::OpenRequest;

/// hyper buffers a whole chunk once the window has room for one byte. So chunks have the size of a frame.
pub(super) const CHUNK_BYTES: usize = 16 << 10;

tokio::task_local! {
    /// Set by each poll of a body: true if hyper got a chunk, which it must send before it polls again.
    static HAS_CHUNK: Cell<Option<bool>>;
}

/// Runs each stream in a task of its own.
#[derive(Clone)]
pub(super) struct StreamTasks {
    pub(super) host: Arc<dyn Host>,
    pub(super) answer_wait: Duration,
}

impl<F: Future + Send + 'static> Executor<F> for StreamTasks {
    fn execute(&self, stream: F) {
        let Self { host, answer_wait } = self.clone();
        let watched = async move {
            let mut stream = pin!(stream);
            let mut timer = None::<BoxFuture<'static, ()>>;
            poll_fn(|cx| {
                if stream.as_mut().poll(cx).is_ready() {
                    return Poll::Ready(());
                }
                if let Some(has_chunk) = HAS_CHUNK.with(Cell::take) {
                    timer = has_chunk.then(|| host.sleep(answer_wait));
                }
                timer.as_mut().map_or(Poll::Pending, |timer| timer.as_mut().poll(cx))
            })
            .await;
        };
        // The task ends with its stream or its connection. A stream that is dropped early is reset.
        drop(self.host.spawn("http stream", Box::pin(HAS_CHUNK.scope(Cell::new(None), watched))));
    }
}

/// Hands `body` over in chunks, and keeps its request open until the last one is taken.
pub(super) fn paced(body: Body, open: Option<OpenRequest>) -> Body {
    Body::new(PacedBody { body, rest: Bytes::new(), is_long: false, _open: open })
}

struct PacedBody {
    body: Body,
    /// What is left of the last frame of `body`.
    rest: Bytes,
    /// True if that frame was longer than a chunk.
    is_long: bool,
    _open: Option<OpenRequest>,
}

impl PacedBody {
    fn poll_chunk(
        &mut self,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        if self.rest.is_empty() {
            let Some(frame) = ready!(Pin::new(&mut self.body).poll_frame(cx)?) else {
                return Poll::Ready(None);
            };
            self.rest = match frame.into_data() {
                Ok(data) => data,
                Err(trailers) => return Poll::Ready(Some(Ok(trailers))),
            };
            self.is_long = self.rest.len() > CHUNK_BYTES;
        }
        // hyper takes a last byte only when all before it fits the window. So the request lasts while its client reads.
        let held_back = usize::from(self.is_long && self.rest.len() > 1);
        let length = CHUNK_BYTES.min(self.rest.len() - held_back);
        Poll::Ready(Some(Ok(Frame::data(self.rest.split_to(length)))))
    }
}

impl HttpBody for PacedBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        let chunk = self.get_mut().poll_chunk(cx);
        HAS_CHUNK.with(|has_chunk| has_chunk.set(Some(chunk.is_ready())));
        chunk
    }

    fn is_end_stream(&self) -> bool {
        self.rest.is_empty() && self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        let exact = self.body.size_hint().exact();
        exact.map_or_else(SizeHint::new, |size| SizeHint::with_exact(size + self.rest.len() as u64))
    }
}
