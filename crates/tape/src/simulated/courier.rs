use std::future::{pending, ready};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use catga_host::{BoxFuture, Host, timeout};
use catga_vocabulary::NodeName;
use tokio::sync::mpsc::error::TrySendError;
use tokio::sync::{mpsc, oneshot};

use super::{LATENCY, Server};
use crate::{Address, CallError, Courier, CourierHandler, StoreError};

/// The most requests that wait for a paused process.
const WAITING_MAX: usize = 4096;

const RENEWAL_INTERVAL: Duration = Duration::from_secs(3);

pub(super) type Call = (Bytes, oneshot::Sender<Bytes>);

#[derive(Debug)]
pub(super) struct SimulatedCourier {
    pub(super) server: Server,
    /// The host of the process, on which its handler runs.
    pub(super) host: Arc<dyn Host>,
    pub(super) address: Address,
}

impl Courier for SimulatedCourier {
    fn address(&self) -> &Address {
        &self.address
    }

    fn serve(&self, handler: Arc<dyn CourierHandler>) -> BoxFuture<'_, Result<(), StoreError>> {
        let (sender, mut calls) = mpsc::channel::<Call>(WAITING_MAX);
        self.server.state().processes.insert(self.address.clone(), sender);
        let host = Arc::clone(&self.host);
        let serve = async move {
            while let Some((request, reply)) = calls.recv().await {
                let response = handler.handle(request);
                let respond = async { _ = reply.send(response.await) };
                drop(host.spawn("simulated-request", Box::pin(respond)));
            }
        };
        drop(self.host.spawn("simulated-courier", Box::pin(serve)));
        if self.server.state().renewed_at.is_some() {
            let renew = renew(self.server.clone(), Arc::clone(&self.host), self.address.clone());
            drop(self.host.spawn("simulated-registration", Box::pin(renew)));
        }
        Box::pin(ready(Ok(())))
    }

    fn discover(&self, _within: Duration) -> BoxFuture<'_, Vec<Address>> {
        Box::pin(async {
            self.host.sleep(2 * LATENCY).await;
            let mut state = self.server.state();
            state.processes.retain(|_, calls| !calls.is_closed());
            let others = state.processes.keys().filter(|other| **other != self.address);
            others
                .filter(|other| state.connects(&self.address.name, &other.name))
                .cloned()
                .collect()
        })
    }

    fn call(
        &self,
        to: &Address,
        request: Bytes,
        within: Duration,
    ) -> BoxFuture<'static, Result<Bytes, CallError>> {
        if request.len() > self.message_bytes_max() {
            return Box::pin(ready(Err(CallError::NotSent("it is too large".to_owned()))));
        }
        let server = self.server.clone();
        let from = self.address.name.clone();
        let to = to.clone();
        Box::pin(async move {
            let response = timeout(&*server.0.host, within, exchange(&server, &from, &to, request));
            response.await.unwrap_or_else(|_| Err(CallError::Unknown("it timed out".to_owned())))
        })
    }

    fn since_renewal<'a>(&'a self, process: &'a Address) -> BoxFuture<'a, Option<Duration>> {
        let now = self.server.0.host.now();
        let state = self.server.state();
        let age = state.renewed_at.as_ref().map(|renewed_at| {
            renewed_at.get(process).map_or(Duration::MAX, |at| now.saturating_sub(*at))
        });
        Box::pin(ready(age))
    }

    fn message_bytes_max(&self) -> usize {
        self.server.state().message_bytes_max
    }

    fn close(&self) -> BoxFuture<'_, ()> {
        self.server.state().processes.remove(&self.address);
        Box::pin(ready(()))
    }
}

/// Runs on the host of the process, so that it pauses and crashes with it.
async fn renew(server: Server, host: Arc<dyn Host>, process: Address) {
    while server.renew(&process) {
        host.sleep(RENEWAL_INTERVAL).await;
    }
}

/// Never ends if a message is lost.
async fn exchange(
    server: &Server,
    from: &NodeName,
    to: &Address,
    request: Bytes,
) -> Result<Bytes, CallError> {
    let travel = |lost: fn(&super::Faults) -> f64| async move {
        let delay = server.state().delay(|faults| faults.delayed);
        let latency = server.state().peer_latency;
        server.0.host.sleep(latency + delay.unwrap_or_default()).await;
        let is_lost = server.state().happens(lost);
        if is_lost || !server.state().connects(from, &to.name) {
            pending::<()>().await;
        }
    };
    travel(|faults| faults.lost).await;
    let (reply, response) = oneshot::channel();
    let sent = server.state().processes.get(to).map(|calls| calls.try_send((request, reply)));
    match sent {
        Some(Ok(())) => {}
        Some(Err(TrySendError::Full(_))) => return Err(CallError::NotSent("it is busy".into())),
        None | Some(Err(TrySendError::Closed(_))) => return Err(CallError::Gone),
    }
    let response =
        response.await.map_err(|_| CallError::Unknown("the process has ended".into()))?;
    travel(|faults| faults.answer_lost).await;
    if response.len() > server.state().message_bytes_max {
        return Err(CallError::Unknown("the response is too large".to_owned()));
    }
    Ok(response)
}
