//! Sends: commands that a transaction records, and that the leader runs when they are due.
//!
//! This module owns the record of each send and its failures. Due pointers go in; a handler's effect, a retry or a dead
//! letter comes out.

pub(crate) mod concurrency;
mod for_sagas;
mod handle;
mod job;
pub(crate) mod module_move;
pub(crate) mod of_shard;
mod part;
mod record;
mod remote;
mod runtime;
mod saga_start;
pub(crate) mod schedules;
mod staging;
pub(crate) mod stored;
mod worker;

pub use self::handle::{SendStatus, Sends};
pub(crate) use self::job::SendJob;
pub(crate) use self::record::{PREFIX, SendRecord, key};
pub(crate) use self::runtime::SendRuntime;
pub(crate) use self::staging::stage;
