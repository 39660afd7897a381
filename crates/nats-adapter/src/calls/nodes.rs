//! Lets a caller choose the node of its callee, since a queue group keeps sending calls to a frozen node for minutes.
//!
//! Each node has an address of its own, and callers find the nodes by pings. A caller needs a permit for those
//! addresses, so that the server's permissions apply there too.
//!
//! Without pings or permits, calls use the queue group. A node that leaves a silent server takes a new address.

mod callee;
mod caller;

pub(super) use self::callee::{NodeAddress, Permits};
pub(super) use self::caller::Callees;
