//! Bootstrap of a cluster: its first members agree on the initial membership.
//!
//! Each member introduces itself to all others. When all have answered, are new and have the same configured members,
//! the member with the lowest name writes the [initial membership](InitialMembership) and replicates it. It
//! initializes the cluster once that is durable on all members. So a node that is in its own initial membership may
//! assume that it is a voter. A node that finds a cluster whose initial membership does not contain it joins that
//! cluster.
//!
//! While all members are new, each asks its [`FoundingGate`](crate::FoundingGate), and the initial membership is
//! written only after the permission. The members keep asking each other meanwhile, so they join a member that
//! returns with a journal.
//!
//! A voter that lost its data has another id under the same name. It is rejected: its acknowledged
//! entries are gone, and its vote could elect a leader that lacks them.

mod agree;
mod error;
mod initial_membership;
mod messages;
mod participant;
mod rival;

#[cfg(test)]
mod fuzz;

pub(crate) use self::agree::agree_on_membership;
pub use self::error::BootstrapError;
pub use self::initial_membership::{FirstMember, InitialMembership};
pub(crate) use self::participant::Bootstrap;
pub(crate) use self::rival::{check_no_rival, check_unmarked};
