//! The parts of a rejected handshake's text that the other node reads. It may run another build, so never change them.

use crate::NodeId;

/// The advice after a wrong secret. A backend whose secret comes from elsewhere replaces it.
pub const SECRET_ADVICE: &str = "set CLUSTER_SECRET to the same value on both";

/// How a rejection names each of two nodes that have the same name.
pub fn namesake(id: NodeId) -> String {
    format!("({id})")
}
