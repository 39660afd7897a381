//! What the teams share: the commands, queries and events that cross between services. With a repository for each
//! service, this is a crate of its own.

pub mod inventory;
pub mod orders;
pub mod payments;
