//! Matches responses with requests.
//!
//! The client library has such a table too. It keeps the entry of a request that is never answered, so it would grow
//! with each heartbeat to a suspended node.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::sync::Arc;

use async_nats::{Message, Subject};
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
    waiting: HashMap<u64, Waiting>,
}

struct Waiting {
    /// A response on any other subject is not its response.
    reply: Subject,
    sender: oneshot::Sender<Message>,
}

/// A request that waits for its response. Dropping it frees its entry.
pub(crate) struct PendingRequest {
    number: u64,
    pub(super) reply: Subject,
    response: oneshot::Receiver<Message>,
    requests: Arc<RequestTable>,
}

impl RequestTable {
    /// Adds a request whose reply subject is below `inbox`, unless too many wait.
    pub(super) fn add(self: &Arc<Self>, inbox: &str) -> Option<PendingRequest> {
        let mut table = self.0.lock();
        if table.waiting.len() >= WAITING_MAX {
            return None;
        }
        table.last += 1;
        let number = table.last;
        let (sender, response) = oneshot::channel();
        let reply = Subject::from(format!("{inbox}.{number}"));
        table.waiting.insert(number, Waiting { reply: reply.clone(), sender });
        Some(PendingRequest { number, reply, response, requests: self.clone() })
    }

    /// Passes `response` to the request that has its subject. The number is the last token.
    pub(super) fn complete(&self, response: Message) {
        let number = response.subject.rsplit('.').next().and_then(|number| number.parse().ok());
        let waiting = number.and_then(|number| match self.0.lock().waiting.entry(number) {
            Entry::Occupied(entry) if entry.get().reply == response.subject => Some(entry.remove()),
            _ => None,
        });
        if let Some(Waiting { sender, .. }) = waiting {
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
        let mut all: Vec<_> = std::iter::from_fn(|| requests.add("inbox")).collect();
        assert_eq!(all.len(), WAITING_MAX);
        all.pop();
        assert!(requests.add("inbox").is_some());
    }
}
