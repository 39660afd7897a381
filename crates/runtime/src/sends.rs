//! Sends: commands that a transaction records, and that the leader runs when they are due.
//!
//! This module owns the record of each send and its failures. Due pointers go in; a handler's effect, a retry or a dead
//! letter comes out.

pub(crate) mod concurrency;
mod handle;
pub(crate) mod module_move;
pub(crate) mod of_shard;
mod record;
mod remote;
pub(crate) mod schedules;
mod staging;
pub(crate) mod stored;
mod worker;

pub use self::handle::{SendStatus, Sends};
pub(crate) use self::record::{PREFIX, SendRecord, key};
pub(crate) use self::staging::{check_size, stage, to_stored};
pub(crate) use self::worker::run;
