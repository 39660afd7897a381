use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use catga_core::NodeName;
use catga_core::sorted::VecMap;
use catga_host::{BoxFuture, Host};
use catga_journal::failpoints::Failpoint;
use parking_lot::Mutex;
use tokio::sync::oneshot;

use super::request::{BATCH_BYTES_MAX, BATCH_REQUESTS_MAX, batch_request};
use super::response::responses_of;
use crate::{PeerCalls, PeerError};

/// The maximum number of times that a growing batch yields to other tasks before it is sent.
const YIELDS_MAX: usize = 4;

/// Batches the requests that are sent to the same node at the same time.
///
/// Commands come in bursts, since one log entry completes many of them at once. Sent alone, each
/// request and each response would wake two threads. A batch waits for no timer: it yields to the
/// tasks that are ready to run and is sent once they add no more requests.
pub(crate) struct RequestBatcher {
    host: Arc<dyn Host>,
    peers: Arc<dyn PeerCalls>,
    open: Mutex<OpenBatches>,
}

#[derive(Default)]
struct OpenBatches {
    /// By receiver; no batch is empty.
    batches: VecMap<NodeName, Batch>,
    next_number: u64,
}

struct Batch {
    number: u64,
    requests: Vec<BatchedRequest>,
    bytes: usize,
    /// Shared by all callers; `abandoned` is ready once the last of them has stopped waiting.
    callers: Arc<oneshot::Sender<()>>,
    abandoned: oneshot::Receiver<()>,
}

struct BatchedRequest {
    request: Bytes,
    until: Duration,
    response: oneshot::Sender<Result<Bytes, PeerError>>,
}

/// The future response to a request. The request may be handled even if this is dropped.
#[derive(Debug)]
pub(crate) struct PendingResponse {
    response: oneshot::Receiver<Result<Bytes, PeerError>>,
    _caller: Arc<oneshot::Sender<()>>,
}

impl RequestBatcher {
    pub(crate) fn new(host: Arc<dyn Host>, peers: Arc<dyn PeerCalls>) -> Arc<Self> {
        Arc::new(Self { host, peers, open: Mutex::default() })
    }

    /// Sends `request` to the node `to` in a batch and waits for the response until `until`, on the
    /// host's clock.
    pub(crate) fn send(
        self: &Arc<Self>,
        to: &NodeName,
        request: Bytes,
        until: Duration,
    ) -> PendingResponse {
        let (response, receiver) = oneshot::channel();
        let mut open = self.open.lock();
        let OpenBatches { batches, next_number } = &mut *open;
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

    async fn send_when_complete(self: Arc<Self>, to: NodeName, number: u64) {
        let mut before = 0;
        for _ in 0..YIELDS_MAX {
            tokio::task::yield_now().await;
            let requests = match self.open.lock().batches.get(&to) {
                Some(batch) if batch.number == number => batch.requests.len(),
                // Sent already, since it was full.
                _ => return,
            };
            if requests == before || requests == 1 {
                break;
            }
            before = requests;
        }
        let batch = {
            let mut open = self.open.lock();
            let is_open = open.batches.get(&to).is_some_and(|batch| batch.number == number);
            is_open.then(|| open.batches.remove(&to)).flatten()
        };
        if let Some(batch) = batch {
            self.send_batch(to, batch).await;
        }
    }

    async fn send_batch(self: Arc<Self>, to: NodeName, batch: Batch) {
        let Batch { mut requests, mut abandoned, callers, .. } = batch;
        drop(callers);
        requests.retain(|request| !request.response.is_closed());
        let Some(until) = requests.iter().map(|request| request.until).max() else { return };
        let within = until.saturating_sub(self.host.now());
        let encoded = match requests.as_slice() {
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

catga_core::debug_struct!(RequestBatcher, |it| peers: it.peers);
