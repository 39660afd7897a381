//! Decides which nodes belong to the cluster. Configured addresses and the requests of operators go in; membership
//! entries of the Raft log come out.
//!
//! | subject | module |
//! |---|---|
//! | the start of a member | [`member`] |
//! | a new cluster | [`bootstrap`] |
//! | joining, automatic promotion of a learner, and the engine version that each member supports | [`join`] |
//! | promotion, removal and leadership transfer by an operator | [`change`] |
//! | a node that was removed | [`monitor`] |
//! | the members as this node sees them | [`members`] |

pub(crate) mod bootstrap;
pub(crate) mod change;
pub(crate) mod join;
pub(crate) mod member;
pub(crate) mod members;
pub(crate) mod monitor;
