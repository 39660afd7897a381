//! Limits of concurrency by key, as far as the scanners know them.
//!
//! A scanner starts no worker for a pointer with a [`Limit`]. It passes the pointer to the [`Limiter`] of the job's
//! kind, which starts the worker once the key has room.

use std::sync::Arc;

use catga_core::{StreamName, payload_hash};
use prost::Message;
use tokio::sync::Notify;

use super::time::{Clock, Time};

/// The limit of a job, in its record and in its pointers.
#[derive(Clone, Copy, PartialEq, Message)]
pub(crate) struct Limit {
    /// The hash of the key.
    #[prost(fixed64, tag = "1")]
    pub(crate) lane: u64,
    /// The most jobs with this command and key that run at once.
    #[prost(uint32, tag = "2")]
    pub(crate) most: u32,
}

/// Queues the due pointers that have a limit, and starts their workers in turn.
pub(crate) trait Limiter: Sync {
    /// Queues a due pointer. Returns false if the queue of its command is full.
    fn try_add(&self, command: &str, clock: Clock, pointer: &StreamName, limit: Limit) -> bool;

    /// Notified when a full queue may have room again.
    fn has_room(&self) -> &Notify;

    /// Notes that a scanner has yet to read the pointers from `next` on, until the result is dropped.
    fn reading(&self, next: Time) -> Option<Arc<Time>>;
}

impl Limit {
    pub(crate) fn new(key: &str, most: u32) -> Self {
        Self { lane: payload_hash(key.as_bytes()), most }
    }
}
