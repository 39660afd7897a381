//! Matches responses with requests.
//!
//! The client library has such a table too. It keeps the entry of a request that is never answered, so it would grow
//! with each heartbeat to a suspended node.

use std::collections::HashMap;
use std::sync::Arc;

use async_nats::Message;
use parking_lot::Mutex;
use tokio::sync::oneshot;

/// The number of requests of a link that may wait for their responses.
pub(super) const WAITING_MAX: usize = 8192;

/// The requests that wait for their responses, by number.
#[derive(Default)]
pub(super) struct RequestTable(Mutex<Table>);

#[derive(Default)]
struct Table {
    last: u64,
    waiting: HashMap<u64, oneshot::Sender<Message>>,
}

/// A request that waits for its response. Dropping it frees its entry.
pub(crate) struct PendingRequest {
    pub(super) number: u64,
    response: oneshot::Receiver<Message>,
    requests: Arc<RequestTable>,
}

impl RequestTable {
    /// Adds a request, unless too many wait.
    pub(super) fn add(self: &Arc<Self>) -> Option<PendingRequest> {
        let mut table = self.0.lock();
        if table.waiting.len() >= WAITING_MAX {
            return None;
        }
        table.last += 1;
        let (number, (sender, response)) = (table.last, oneshot::channel());
        table.waiting.insert(number, sender);
        Some(PendingRequest { number, response, requests: self.clone() })
    }

    /// Passes `response` to the request whose number is the last token of its subject.
    pub(super) fn complete(&self, response: Message) {
        let number = response.subject.rsplit('.').next().and_then(|number| number.parse().ok());
        let sender = number.and_then(|number| self.0.lock().waiting.remove(&number));
        if let Some(sender) = sender {
            // The caller may have given up.
            let _ = sender.send(response);
        }
    }

    /// Fails all pending requests.
    pub(super) fn abandon(&self) {
        self.0.lock().waiting.clear();
    }
}

impl PendingRequest {
    /// The response, or None if the connection was lost.
    pub(crate) async fn response(mut self) -> Option<Message> {
        (&mut self.response).await.ok()
    }
}

impl Drop for PendingRequest {
    fn drop(&mut self) {
        self.requests.0.lock().waiting.remove(&self.number);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_dropped_request_frees_its_entry() {
        let requests = Arc::new(RequestTable::default());
        let mut all: Vec<_> = std::iter::from_fn(|| requests.add()).collect();
        assert_eq!(all.len(), WAITING_MAX);
        all.pop();
        assert!(requests.add().is_some());
    }
}
