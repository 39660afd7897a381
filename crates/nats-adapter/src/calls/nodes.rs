//! Lets a caller choose the node of its callee, since a queue group gives a frozen node its share for minutes.
//!
//! It owns the address of each node, the pings that find them, and the permits by which the permissions of the server
//! hold there too. `docs/internals/calls.md` has the rules.

mod callee;
mod caller;

pub(super) use self::callee::{NodeAddress, Permits};
pub(super) use self::caller::Callees;
