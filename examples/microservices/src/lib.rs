//! A shop of four services. Each uses only the [`contracts`] of the others, so [`deployment`] can run them as one
//! program or as four applications.

pub mod contracts;
pub mod deployment;
pub mod inventory;
pub mod notifications;
pub mod orders;
pub mod payments;
