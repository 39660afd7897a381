//! The interface through which the scanners apply concurrency limits by key, such as "at most two exports for each
//! customer at once".
//!
//! A *pointer* is a record that says when a work item is due. A *scanner* reads the due pointers, and normally starts a
//! worker for each. But it passes a pointer with a [`Limit`] to the [`Limiter`] of the item's kind, which starts the
//! worker once few enough items with that key are running.

use std::sync::Arc;

use catga_vocabulary::{StreamName, payload_hash};
use prost::Message;
use tokio::sync::Notify;

use super::time::{Clock, Time};
use super::workers::LimitGuard;

/// A work item's concurrency limit. It is stored in the item's record and in its pointers.
#[derive(Clone, Copy, PartialEq, Message)]
pub(crate) struct Limit {
    /// The hash of the key that the program has chosen. The work items with the same command and key form one *lane*.
    #[prost(fixed64, tag = "1")]
    pub(crate) lane: u64,
    /// The most work items with this command and key that run at once.
    #[prost(uint32, tag = "2")]
    pub(crate) most: u32,
}

/// Queues the due pointers that have a limit, and starts their workers in turn.
pub(crate) trait Limiter: Sync {
    /// Queues a due pointer. Returns false if the queue of its command is full.
    fn try_add(
        &self,
        command: &str,
        clock: Clock,
        pointer: &StreamName,
        limit: Limit,
        is_urgent: bool,
    ) -> bool;

    /// Counts a due pointer against its limit at once, for a caller that starts the worker itself. Returns `None` if
    /// the key has no room.
    fn try_start(
        &self,
        command: &str,
        clock: Clock,
        pointer: &StreamName,
        limit: Limit,
        is_urgent: bool,
    ) -> Option<LimitGuard>;

    /// Notified when a full queue may have room again.
    fn room_freed(&self) -> &Notify;

    /// Tells the limiter that a scanner has read one page of pointers, and has yet to read those due at `next` or
    /// later.
    ///
    /// The limiter can then wait for these pointers before it chooses a work item. The report is valid until the
    /// scanner drops the returned `Arc`.
    fn report_cursor(&self, next: Time) -> Option<Arc<Time>>;
}

impl Limit {
    /// A limit of `most` running work items for `key`.
    pub(crate) fn new(key: &str, most: u32) -> Self {
        Self { lane: payload_hash(key.as_bytes()), most }
    }
}
