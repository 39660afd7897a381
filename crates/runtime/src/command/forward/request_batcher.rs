//! Joins the requests that are sent to one node at the same time into a single message, and splits the response.
//!
//! Commands come in bursts: one log entry completes many commands at once, and their callers then send the next ones.
//! Without batching, each request and each response would wake two threads.
//!
//! A batch waits for no timer. Its task yields to the other tasks that are ready to run, and sends the batch once they
//! add no more requests. A full batch is sent at once.

use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use catga_host::{BoxFuture, Host};
use catga_journal::failpoints::Failpoint;
use catga_vocabulary::NodeName;
use parking_lot::Mutex;
use tokio::sync::oneshot;

use super::request::{BATCH_BYTES_MAX, BATCH_REQUESTS_MAX, batch_request};
use super::response::responses_of;
use crate::{PeerCalls, PeerError};

/// The maximum number of times that a growing batch yields to other tasks before it is sent.
const YIELDS_MAX: usize = 4;

/// Batches the requests to other nodes. There is at most one open batch for each receiver.
pub(crate) struct RequestBatcher {
    host: Arc<dyn Host>,
    peers: Arc<dyn PeerCalls>,
    open: Mutex<OpenBatches>,
}

/// The batches that still take requests.
#[derive(Default)]
struct OpenBatches {
    /// The open batch of each receiver. No batch is empty.
    batches: BTreeMap<NodeName, Batch>,
    next_number: u64,
}

/// The requests to one node that are sent together.
struct Batch {
    /// Identifies the batch, so that its task does not mistake a later batch to the same node for this one.
    number: u64,
    requests: Vec<BatchedRequest>,
    /// The total size of `requests`.
    bytes: usize,
    /// Each [`PendingResponse`] of the batch holds a clone. Nothing is sent on this channel: it only gets closed.
    callers: Arc<oneshot::Sender<()>>,
    /// Ready once all clones of `callers` are dropped, that is, once no caller waits for a response.
    abandoned: oneshot::Receiver<()>,
}

/// An encoded request, and the channel to its caller.
struct BatchedRequest {
    request: Bytes,
    /// The deadline, on the host's clock.
    until: Duration,
    response: oneshot::Sender<Result<Bytes, PeerError>>,
}

/// The future of the response to a batched request. The peer may handle the request even if this future is dropped.
#[derive(Debug)]
pub(crate) struct PendingResponse {
    response: oneshot::Receiver<Result<Bytes, PeerError>>,
    /// Keeps the batch from being [abandoned](Batch::abandoned).
    _caller: Arc<oneshot::Sender<()>>,
}

impl RequestBatcher {
    pub(crate) fn new(host: Arc<dyn Host>, peers: Arc<dyn PeerCalls>) -> Arc<Self> {
        Arc::new(Self { host, peers, open: Mutex::default() })
    }

    /// Adds `request` to the open batch for the node `to`, and returns the future of the response. `until` is the
    /// deadline, on the host's clock.
    ///
    /// The batch waits until the latest deadline of its requests, so the caller must enforce `until` itself.
    pub(crate) fn send(
        self: &Arc<Self>,
        to: &NodeName,
        request: Bytes,
        until: Duration,
    ) -> PendingResponse {
        let (response, receiver) = oneshot::channel();
        let mut open = self.open.lock();
        let OpenBatches { batches, next_number } = &mut *open;

        // A batch without room for the request is closed here, and sent below, after the lock is released.
        let full = match batches.get(to) {
            Some(batch) if !batch.has_room(request.len()) => batches.remove(to),
            _ => None,
        };
        let batch = match batches.get_mut(to) {
            Some(batch) => batch,
            None => {
                let batch = Batch::new(*next_number);
                *next_number += 1;
                let send = Arc::clone(self).send_when_complete(to.clone(), batch.number);
                drop(self.host.spawn("forwarding", Box::pin(send)));
                batches.entry(to.clone()).or_insert(batch)
            }
        };

        batch.bytes += request.len();
        batch.requests.push(BatchedRequest { request, until, response });
        let pending = PendingResponse { response: receiver, _caller: Arc::clone(&batch.callers) };
        drop(open);

        if let Some(full) = full {
            let send = Arc::clone(self).send_batch(to.clone(), full);
            drop(self.host.spawn("forwarding", Box::pin(send)));
        }
        pending
    }

    /// Sends `request` at once, outside a batch.
    pub(super) fn send_alone(
        &self,
        to: &NodeName,
        request: Bytes,
        until: Duration,
    ) -> BoxFuture<'static, Result<Bytes, PeerError>> {
        self.peers.call(to, request, until.saturating_sub(self.host.now()))
    }

    /// The task of the batch `number`: lets the batch grow, and then sends it.
    async fn send_when_complete(self: Arc<Self>, to: NodeName, number: u64) {
        let mut previous_len = 0;
        for _ in 0..YIELDS_MAX {
            tokio::task::yield_now().await;
            let len = match self.open.lock().batches.get(&to) {
                Some(batch) if batch.number == number => batch.requests.len(),
                // The batch became full, and another task sends it.
                _ => return,
            };
            // Stop waiting if the batch has not grown since the last yield, since the burst is then over. Also stop if
            // it has only one request, which should not be delayed when there is no burst.
            if len == previous_len || len == 1 {
                break;
            }
            previous_len = len;
        }
        if let Some(batch) = self.close(&to, number) {
            self.send_batch(to, batch).await;
        }
    }

    /// Takes the batch `number` out of the open batches; `None` if it became full and was taken already.
    fn close(&self, to: &NodeName, number: u64) -> Option<Batch> {
        let mut open = self.open.lock();
        let is_open = open.batches.get(to).is_some_and(|batch| batch.number == number);
        if is_open { open.batches.remove(to) } else { None }
    }

    /// Sends a closed batch, and hands each caller its response.
    async fn send_batch(self: Arc<Self>, to: NodeName, batch: Batch) {
        let Batch { mut requests, mut abandoned, callers, .. } = batch;
        // Drop the batch's own clone. Only the callers hold one now, so `abandoned` is ready when the last of them
        // gives up.
        drop(callers);
        // A request whose caller has already given up is not sent.
        requests.retain(|request| !request.response.is_closed());
        let Some(until) = requests.iter().map(|request| request.until).max() else { return };

        let within = until.saturating_sub(self.host.now());
        let encoded = match requests.as_slice() {
            // Send a single request as it is, not as a batch. The peer then responds only when it has finished.
            [only] => only.request.clone(),
            all => batch_request(all.iter().map(|request| request.request.clone()), within),
        };
        let call = self.peers.call(&to, encoded, within);
        let response = tokio::select! {
            biased;
            response = call => response,
            _ = &mut abandoned => return,
        };

        let count = requests.len();
        let responses = response.and_then(|response| match count {
            1 => Ok(vec![response]),
            _ => responses_of(response, count).map_err(PeerError::Unknown),
        });
        match responses {
            Ok(mut responses) => {
                if Failpoint::AnswersSwapped.is_active() {
                    responses.rotate_left(1);
                }
                for (request, response) in requests.into_iter().zip(responses) {
                    let _ = request.response.send(Ok(response));
                }
            }
            Err(error) => {
                for request in requests {
                    let _ = request.response.send(Err(error.clone()));
                }
            }
        }
    }

    /// The number of requests that are not sent yet.
    pub(crate) fn len(&self) -> usize {
        self.open.lock().batches.values().map(|batch| batch.requests.len()).sum()
    }
}

impl Batch {
    fn new(number: u64) -> Self {
        let (callers, abandoned) = oneshot::channel();
        Self { number, requests: Vec::new(), bytes: 0, callers: Arc::new(callers), abandoned }
    }

    /// True if one more request of `bytes` bytes keeps the batch within its limits.
    fn has_room(&self, bytes: usize) -> bool {
        self.requests.len() < BATCH_REQUESTS_MAX && self.bytes + bytes <= BATCH_BYTES_MAX
    }
}

impl Future for PendingResponse {
    type Output = Result<Bytes, PeerError>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let response = std::task::ready!(Pin::new(&mut self.response).poll(cx));
        Poll::Ready(response.unwrap_or_else(|_| {
            Err(PeerError::Unknown("the task that sends requests has ended".to_owned()))
        }))
    }
}

catga_vocabulary::debug_struct!(RequestBatcher, |batcher| peers: batcher.peers);
