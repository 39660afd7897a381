use std::sync::Arc;

use async_nats::{Client, HeaderMap, Message, Subject, Subscriber};
use bytes::Bytes;
use catga_tape::{Address, CourierHandler};
use futures_util::StreamExt;
use tokio::sync::Semaphore;

use super::{FAILED, PROBE, REFUSED};
use crate::names::write_address;

/// The number of requests that a process handles at once. It refuses more.
const RUNNING_MAX: usize = 4096;

/// Answers the requests to one process. It holds no connection, so that it does not keep its own thread alive.
pub(super) struct RequestServer {
    client: Client,
    /// The answer to a discovery.
    address: Bytes,
    handler: Arc<dyn CourierHandler>,
    running: Arc<Semaphore>,
}

impl RequestServer {
    pub(super) fn new(client: Client, address: &Address, handler: Arc<dyn CourierHandler>) -> Self {
        let running = Arc::new(Semaphore::new(RUNNING_MAX));
        Self { client, address: write_address(address).into(), handler, running }
    }

    pub(super) async fn run(self, mut requests: Subscriber, mut discoveries: Subscriber) {
        loop {
            tokio::select! {
                Some(request) = requests.next() => self.handle(request).await,
                Some(discovery) = discoveries.next() => {
                    if let Some(reply) = discovery.reply {
                        respond(&self.client, reply, self.address.clone()).await;
                    }
                }
                else => break,
            }
        }
    }

    async fn handle(&self, request: Message) {
        let Some(reply) = request.reply else { return };
        if request.headers.is_some_and(|headers| headers.get(PROBE).is_some()) {
            return respond(&self.client, reply, Bytes::new()).await;
        }
        let Ok(permit) = self.running.clone().try_acquire_owned() else {
            let reason =
                format!("the node has reached its limit of {RUNNING_MAX} concurrent requests");
            return fail(&self.client, reply, REFUSED, reason).await;
        };
        let client = self.client.clone();
        let handler = self.handler.clone();
        tokio::spawn(async move {
            let response = handler.handle(request.payload).await;
            match (response.len(), client.max_payload()) {
                (length, max) if length > max => {
                    let reason = format!("the response has {length} bytes, and NATS takes {max}");
                    fail(&client, reply, FAILED, reason).await;
                }
                _ => respond(&client, reply, response).await,
            }
            drop(permit);
        });
    }
}

async fn respond(client: &Client, reply: Subject, response: Bytes) {
    // If it cannot be sent, the request times out.
    let _ = client.publish(reply, response).await;
}

async fn fail(client: &Client, reply: Subject, header: &'static str, reason: String) {
    let mut headers = HeaderMap::new();
    headers.insert(header, reason);
    // If it cannot be sent, the request times out.
    let _ = client.publish_with_headers(reply, headers, Bytes::new()).await;
}
