use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use catga_host::BoxFuture;
use catga_vocabulary::NodeName;

use crate::StoreError;

/// Carries requests between the nodes of one application. A courier belongs to one process.
///
/// # Contract
/// 1. A request reaches its handler at most once and unchanged, and each response reaches its own request.
/// 2. A request reaches only the process of its [`Address`], never a later one of the same name.
/// 3. Each error but [`CallError::Unknown`] proves that no handler has seen the request, and none will.
/// 4. Each call ends within the given time, or soon after.
/// 5. The numbers of waiting and of running requests are bounded.
pub trait Courier: fmt::Debug + Send + Sync + 'static {
    /// The address of this process.
    fn address(&self) -> &Address;

    /// Lets `handler` answer the requests to this process. Other nodes [`discover`](Self::discover) it from then on.
    /// Called once.
    ///
    /// # Errors
    /// When the server cannot be reached, or does not permit it.
    fn serve(&self, handler: Arc<dyn CourierHandler>) -> BoxFuture<'_, Result<(), StoreError>>;

    /// Lists the other processes of the application that are found `within` that time. Some may have ended since.
    fn discover(&self, within: Duration) -> BoxFuture<'_, Vec<Address>>;

    /// Sends `request` and waits `within` for the response.
    ///
    /// # Errors
    /// See [`CallError`].
    ///
    /// # Cancel safety
    /// After dropping the future, the request may still be handled.
    fn call(
        &self,
        to: &Address,
        request: Bytes,
        within: Duration,
    ) -> BoxFuture<'static, Result<Bytes, CallError>>;

    /// How long ago `process` has last renewed its registration, for a courier whose processes do that in the store
    /// every 3 s. [`Duration::MAX`] if it has no registration. None, the default, if the courier cannot tell.
    ///
    /// A node does not depose a leader that it has never reached while that leader renews its registration.
    fn since_renewal<'a>(&'a self, process: &'a Address) -> BoxFuture<'a, Option<Duration>> {
        let _ = process;
        Box::pin(std::future::ready(None))
    }

    /// A problem for the health of the node, with its remedy, such as a running process that cannot be reached.
    fn warning(&self) -> Option<String> {
        None
    }

    /// The size of the largest request, and of the largest response.
    fn message_bytes_max(&self) -> usize;

    /// Stops serving. Later requests to this process end in [`CallError::Gone`].
    fn close(&self) -> BoxFuture<'_, ()>;
}

/// Answers the requests that a [`Courier`] receives.
pub trait CourierHandler: Send + Sync + 'static {
    /// Returns the response to `request`. Never panics on malformed bytes.
    fn handle(&self, request: Bytes) -> BoxFuture<'static, Bytes>;
}

/// Identifies one process of a node.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Address {
    /// The name of the node.
    pub name: NodeName,
    /// Distinguishes the processes of the node.
    pub life: InstanceId,
}

/// Identifies one process of a node: a random number that is drawn at its start.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct InstanceId(pub u64);

/// The reason why a request has no response.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CallError {
    /// No process serves the address: it has ended, or has lost its connection to the server.
    #[error("no process serves the address")]
    Gone,
    /// The request was not sent, for this reason.
    #[error("the request was not sent: {0}")]
    NotSent(String),
    /// The target process is running, and rejects requests from a process with the same node name.
    #[error("the peer has the same node name as this process")]
    SameName,
    /// The request may have been handled, or may still be.
    #[error("no response: {0}")]
    Unknown(String),
}
