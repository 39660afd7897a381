use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use catga::prelude::*;
use catga_host::{Host, timeout};
use catga_testkit::VirtualHost;
use tokio::sync::oneshot;

use super::machine::Machine;
use crate::client::Endpoint;

/// Exceeds every client deadline, so a timeout means that the node crashed.
const CALL_WAIT: Duration = Duration::from_secs(6);

/// A node as called from outside its machine: the client continues when the machine stops.
pub(super) struct MachineEndpoint<'a> {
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
