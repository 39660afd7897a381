//! Requests between nodes, as requests of core NATS.

mod serve;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use async_nats::{HeaderMap, Message};
use bytes::Bytes;
use catga_host::BoxFuture;
use catga_tape::{Address, CallError, Courier, CourierHandler, StoreError};
use futures_util::StreamExt;
use parking_lot::Mutex;
use tokio::task::AbortHandle;

use crate::NatsConnection;
use crate::connection::link::RequestError;
use crate::names::{Application, NODE_NAME_BYTES_MAX, read_address};

/// Marks a probe request, which the courier answers without the handler.
const PROBE: &str = "Catga-Probe";
/// The header of a response that says why no handler has seen the request.
const REFUSED: &str = "Catga-Refused";
/// The header of a response that says why the response of the handler was not sent.
const FAILED: &str = "Catga-Failed";

const PROBE_TIMEOUT: Duration = Duration::from_secs(3);

/// The most processes that one discovery lists.
const DISCOVERED_MAX: usize = 1024;

/// Each process subscribes to a subject with its address. The server answers a request to a subject without a
/// subscriber with "no responders", which proves that the process is gone.
#[derive(Debug)]
pub(crate) struct NatsCourier {
    connection: NatsConnection,
    application: Application,
    address: Address,
    /// The task that owns the subscriptions.
    serving: Mutex<Option<AbortHandle>>,
}

impl NatsCourier {
    pub(crate) fn new(
        connection: NatsConnection,
        application: Application,
        address: Address,
    ) -> Result<Self, StoreError> {
        if address.name.as_str().len() > NODE_NAME_BYTES_MAX {
            return Err(StoreError::Unusable(format!(
                "the name of this node is longer than {NODE_NAME_BYTES_MAX} bytes: set NODE_ID to a shorter one"
            )));
        }
        Ok(Self { connection, application, address, serving: Mutex::default() })
    }

    /// Replaces the task that serves, and aborts the former one.
    fn replace_task(&self, task: Option<AbortHandle>) {
        let mut serving = self.serving.lock();
        if let Some(former) = std::mem::replace(&mut *serving, task) {
            former.abort();
        }
    }

    /// Sends a request to this process. The client's `flush` would not wait for the server.
    async fn probe(&self) -> Result<Message, RequestError> {
        let mut headers = HeaderMap::new();
        headers.insert(PROBE, "1");
        let subject = self.application.process(&self.address);
        let pending = self.connection.link().send(subject, headers, Bytes::new())?;
        pending.wait(self.connection.thread(), PROBE_TIMEOUT).await
    }

    async fn subscribe(&self, handler: Arc<dyn CourierHandler>) -> Result<(), RequestError> {
        let link = self.connection.link();
        let discoveries = link.subscribe(self.application.discovery())?;
        let requests = link.subscribe(self.application.process(&self.address))?;
        let server =
            serve::RequestServer::new(self.connection.client().clone(), &self.address, handler);
        let task = self.connection.thread().spawn(server.run(requests, discoveries));
        self.replace_task(Some(task.abort_handle()));
        self.probe().await.map(drop)
    }

    /// Adds the responding processes to `found`. Returns only if there are no responders, at the limit, or on an
    /// error.
    async fn collect(&self, found: &mut BTreeSet<Address>) -> Result<(), RequestError> {
        let link = self.connection.link();
        let client = self.connection.client();
        let inbox = client.new_inbox();
        let mut answers = link.subscribe(inbox.clone())?;
        link.enqueue(client.publish_with_reply(self.application.discovery(), inbox, Bytes::new()))?;
        while let Some(answer) = answers.next().await
            && answer.status.is_none()
            && found.len() < DISCOVERED_MAX
        {
            found.extend(read_address(&answer.payload).filter(|address| *address != self.address));
        }
        Ok(())
    }
}

impl Courier for NatsCourier {
    fn address(&self) -> &Address {
        &self.address
    }

    fn serve(&self, handler: Arc<dyn CourierHandler>) -> BoxFuture<'_, Result<(), StoreError>> {
        Box::pin(async move {
            self.subscribe(handler).await.map_err(|error| {
                self.replace_task(None);
                self.connection.link().failure(&error)
            })
        })
    }

    fn discover(&self, within: Duration) -> BoxFuture<'_, Vec<Address>> {
        Box::pin(async move {
            let mut found = BTreeSet::new();
            // Without a connection no process is found.
            let _ = self.connection.thread().timeout(within, self.collect(&mut found)).await;
            found.into_iter().collect()
        })
    }

    fn call(
        &self,
        to: &Address,
        request: Bytes,
        within: Duration,
    ) -> BoxFuture<'static, Result<Bytes, CallError>> {
        let connection = self.connection.clone();
        let pending = match to.name.as_str().len() {
            // No courier has such a name.
            length if length > NODE_NAME_BYTES_MAX => Err(RequestError::NoResponders),
            _ => connection.link().send(self.application.process(to), HeaderMap::new(), request),
        };
        Box::pin(async move {
            let response = async { pending?.wait(connection.thread(), within).await };
            let response = response.await.map_err(|error| match error {
                RequestError::NoResponders => CallError::Gone,
                RequestError::NotSent(reason) => CallError::NotSent(reason),
                unknown => CallError::Unknown(unknown.to_string()),
            })?;
            let header = |name| Some(response.headers.as_ref()?.get(name)?.to_string());
            match (header(REFUSED), header(FAILED)) {
                (Some(reason), _) => Err(CallError::NotSent(reason)),
                (_, Some(reason)) => Err(CallError::Unknown(reason)),
                (None, None) => Ok(response.payload),
            }
        })
    }

    fn message_bytes_max(&self) -> usize {
        self.connection.client().max_payload()
    }

    fn close(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            self.replace_task(None);
            // The task drops its subscriptions on its own thread, so a probe may still reach it.
            let unsubscribed = async {
                loop {
                    let probe = self.connection.thread().timeout(PROBE_TIMEOUT / 30, self.probe());
                    if let Some(Err(_)) = probe.await {
                        break;
                    }
                }
            };
            self.connection.thread().timeout(PROBE_TIMEOUT, unsubscribed).await;
        })
    }
}

impl Drop for NatsCourier {
    fn drop(&mut self) {
        self.replace_task(None);
    }
}
