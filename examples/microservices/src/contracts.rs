//! What the teams share: the commands, queries and events that cross between services. There is one module for each
//! service that offers any: [`inventory`], [`orders`] and [`payments`].
//!
//! If each service had its own repository, this would be a crate of its own.

pub mod inventory;
pub mod orders;
pub mod payments;
