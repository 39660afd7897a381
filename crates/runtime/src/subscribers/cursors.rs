//! Keeps the progress of a subscriber: which events it has processed, and which have failed.
//!
//! One node, the *owner*, delivers the events of a cluster-wide subscriber. It keeps the progress in memory, and
//! records it in the journal from time to time. After a failover, the next owner continues from those records. So it
//! may deliver the latest events again.
//!
//! - [`cursor`] defines the position of an event, the cursor, and ranges of processed events.
//! - [`progress`] is the cursor together with the queue of failed events, as an owner has them in memory.
//! - [`records`] defines the keys and the encoding of the progress in the journal.
//! - [`recording`] decides when the progress is recorded, and rejects the writes of a replaced owner.
//! - [`beginning`] records the first cursor of a new subscriber that has no owner yet.
//! - [`durable_offset`] tells retention which events subscribers may still need.
//! - [`reader`] tells operators what a subscriber has done with one event.
//! - [`undelivered`] counts the events that a subscriber has not processed.

pub(crate) mod beginning;
pub(crate) mod cursor;
pub(crate) mod durable_offset;
#[cfg(test)]
mod fuzz;
pub(crate) mod progress;
pub(crate) mod reader;
pub(crate) mod recording;
pub(crate) mod records;
pub(crate) mod undelivered;
