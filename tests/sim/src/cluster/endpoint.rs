use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use catga::prelude::*;
use catga_host::{Host, timeout};
use catga_testkit::VirtualHost;
use tokio::sync::oneshot;

use super::machine::Machine;
use crate::client::Endpoint;
use crate::workload::releases::Release;

/// Exceeds every client deadline, so a timeout means that the node crashed.
const CALL_WAIT: Duration = Duration::from_secs(6);

const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// All nodes, as their clients reach them.
#[derive(Clone, Copy)]
pub(crate) struct Endpoints<'a> {
    pub(super) machines: &'a [Machine],
    /// The machine of the clients.
    pub(crate) host: &'a Arc<VirtualHost>,
}

impl<'a> Endpoints<'a> {
    /// Picks a random node. Returns `None` if that node is not serving.
    pub(crate) fn any(self) -> Option<MachineEndpoint<'a>> {
        let count = if self.machines[0].is_single() { 1 } else { self.machines.len() };
        self.machines[self.host.random() as usize % count].endpoint(self.host)
    }

    pub(super) fn all(self) -> Vec<MachineEndpoint<'a>> {
        self.machines.iter().filter_map(|machine| machine.endpoint(self.host)).collect()
    }

    /// Runs `attempt` on random nodes until it returns a value.
    pub(crate) async fn retry<T, F>(self, attempt: impl Fn(Node, Release) -> F + Sync) -> T
    where
        T: Send + 'static,
        F: Future<Output = Option<T>> + Send + 'static,
    {
        loop {
            if let Some(endpoint) = self.any()
                && let release = endpoint.machine.release()
                && let Some(Some(value)) = endpoint.call(|node| attempt(node, release)).await
            {
                return value;
            }
            self.host.sleep(RETRY_PAUSE).await;
        }
    }
}

/// A node as called from outside its machine: the client continues when the machine stops.
pub(crate) struct MachineEndpoint<'a> {
    pub(super) machine: &'a Machine,
    pub(super) node: Node,
    pub(super) outside: Arc<VirtualHost>,
}

impl Endpoint for MachineEndpoint<'_> {
    fn call<T, F>(
        &self,
        ask: impl FnOnce(Node) -> F + Send,
    ) -> impl Future<Output = Option<T>> + Send
    where
        T: Send + 'static,
        F: Future<Output = T> + Send + 'static,
    {
        let asked = ask(self.node.clone());
        let (done, answered) = oneshot::channel();
        let call = async move {
            let _ = done.send(asked.await);
        };
        drop(self.machine.host.spawn("call", Box::pin(call)));
        let leads = self.machine.leads().is_some();
        async move {
            let answer = timeout(&*self.outside, CALL_WAIT, answered).await.ok()?.ok();
            if answer.is_some() && !leads {
                self.machine.forwarded.fetch_add(1, Ordering::Relaxed);
            }
            answer
        }
    }

    fn node_index(&self) -> usize {
        self.machine.number
    }
}
