use std::fmt;
use std::sync::{Arc, OnceLock, Weak};

use catga_core::{Fault, FaultCode};

use crate::Node;
use crate::node::NodeInner;

/// A handle to the node that runs a service, for features that a [`Client`](crate::Client) lacks: the members of the
/// cluster, or a query at another read level.
///
/// [`Wiring::node_handle`](crate::Wiring::node_handle) returns it before the node has started.
#[derive(Clone)]
pub struct NodeHandle {
    /// Weak, since the node owns the services that hold this handle.
    node: Arc<OnceLock<Weak<NodeInner>>>,
}

/// The former name of [`NodeHandle`].
#[deprecated(note = "renamed to `NodeHandle`")]
pub type OwnNode = NodeHandle;

impl NodeHandle {
    pub(crate) fn new(node: Arc<OnceLock<Weak<NodeInner>>>) -> Self {
        Self { node }
    }

    /// A handle to a running node.
    pub(crate) fn of(node: &Node) -> Self {
        Self::new(Arc::new(OnceLock::from(Arc::downgrade(&node.0))))
    }

    /// Returns the node. A service must not store it: the node would own itself and never be dropped.
    ///
    /// # Errors
    /// A fault before the node has started, and after it has stopped.
    pub fn get(&self) -> Result<Node, Fault> {
        let Some(node) = self.node.get() else {
            return Err(Fault::new(FaultCode::Starting, "the node has not started yet"));
        };
        let stopped = || Fault::new(FaultCode::ShuttingDown, "the node has stopped");
        node.upgrade().map(Node).ok_or_else(stopped)
    }
}

impl fmt::Debug for NodeHandle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("NodeHandle")
    }
}
