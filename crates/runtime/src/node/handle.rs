//! [`NodeHandle`], a weak reference by which a service reaches the node that runs it.

use catga_core::Fault;

use crate::Node;
use crate::base::late::Late;
use crate::node::NodeInner;

/// A handle to the node that runs a service, for features that a [`Client`](crate::Client) lacks: the members of the
/// cluster, or a query at another read level.
///
/// [`Wiring::node_handle`](crate::Wiring::node_handle) returns the handle while the service is built, and so before the
/// node has started.
#[derive(Clone)]
pub struct NodeHandle(pub(crate) Late<NodeInner>);

/// The former name of [`NodeHandle`].
#[deprecated(note = "renamed to `NodeHandle`")]
pub type OwnNode = NodeHandle;

impl NodeHandle {
    /// Returns the node. A service must not store the result: the node owns its services, so it would own itself and
    /// never be dropped.
    ///
    /// # Errors
    /// A fault before the node has started, and after it has stopped.
    pub fn get(&self) -> Result<Node, Fault> {
        self.0.get().map(Node)
    }
}

catga_core::format_by!(Debug for NodeHandle, |_, f| f.write_str("NodeHandle"));
