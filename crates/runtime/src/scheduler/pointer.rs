//! The keys and values of pointers. A pointer is a small record that says when a work item is due.
//!
//! Its key is `catga.agenda/KIND/CLOCK/TIME/NONCE/NAME`. `TIME` is the due time in milliseconds, as 16 hexadecimal
//! digits, so the journal lists the pointers of one kind and clock in the order in which they become due.
//!
//! The clock is `ready`, `timer` (journal time) or `date`. A `ready` pointer is always due, because a follower's
//! journal time is not exact. Jobs and sagas are different kinds, so that a backlog of one does not hold up the other.

use std::fmt::Write;

use bytes::Bytes;
use catga_vocabulary::StreamName;
use prost::Message;

use super::limiter::Limit;
use super::scheduled_work::Queue;
use super::time::{Clock, Time};

/// The prefix of all pointers. Other records of the scheduler and its work items have this prefix too.
pub(crate) const PREFIX: &str = "catga.agenda/";

impl Queue {
    /// The prefix of this kind's pointers on `clock`. Below the prefix, they sort by their time.
    pub(crate) fn prefix(&self, clock: Clock) -> String {
        format!("{PREFIX}{}/{}/", self.name, clock.name())
    }

    /// The key of a pointer. `nonce` makes the key unique if one work item has several pointers for the same time.
    pub(crate) fn pointer(&self, time: Time, nonce: u64, name: &str) -> StreamName {
        // `format!` would grow the key several times, and each work item has several pointers.
        let mut key = String::with_capacity(64 + name.len());
        key.extend([PREFIX, self.name, "/", time.clock().name(), "/"]);
        write!(key, "{:016x}/{nonce:x}/{name}", time.ms).expect("a String takes any text");
        StreamName::from_stored(key)
    }
}

/// The value of a pointer. It has what a scanner needs to dispatch the work item without reading the item's record.
///
/// A stored pointer may also have an empty value.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct PointerValue {
    /// The work item's command. If it is empty, the scanner asks
    /// [`ScheduledWork::command_of`](super::scheduled_work::ScheduledWork::command_of).
    #[prost(string, tag = "1")]
    pub(crate) command: String,
    /// The offset at which the timer was set. Each later downtime makes the work item due earlier; see
    /// [`Time::set_after`].
    #[prost(uint64, optional, tag = "2")]
    pub(crate) set_after: Option<u64>,
    /// The work item's concurrency limit, if it has one.
    #[prost(message, optional, tag = "3")]
    pub(crate) limit: Option<Limit>,
    /// True if the work item overtakes the other due items of its command.
    #[prost(bool, tag = "4")]
    pub(crate) is_urgent: bool,
}

impl PointerValue {
    /// Encodes the value for the pointer of a work item that is due at `time`.
    pub(crate) fn of(time: Time, command: &str) -> Bytes {
        let value =
            Self { command: command.to_owned(), set_after: time.set_after, ..Self::default() };
        value.encode_to_vec().into()
    }

    /// Decodes a value. An unreadable value counts as empty, which at most delays the work item.
    pub(crate) fn read(value: &Bytes) -> Self {
        Self::decode(value.clone()).unwrap_or_default()
    }
}

/// The nonce in the key of a pointer, or `None` if `key` is not a pointer's key.
pub(crate) fn nonce_of(key: &str) -> Option<u64> {
    let nonce = key.strip_prefix(PREFIX)?.split('/').nth(3)?;
    u64::from_str_radix(nonce, 16).ok()
}

/// What the key of a pointer says.
pub(crate) struct ParsedPointer<'a> {
    pub(crate) due_ms: u64,
    /// The name of the work item.
    pub(crate) name: &'a str,
}

/// Reads the due time and the work item from a pointer's `key`. Returns `None` for any other key.
pub(crate) fn parse(key: &str) -> Option<ParsedPointer<'_>> {
    // The name of the work item is the fifth part, and may contain slashes itself.
    let mut parts = key.strip_prefix(PREFIX)?.splitn(5, '/');
    // Skips the kind and the clock.
    let due_ms = u64::from_str_radix(parts.nth(2)?, 16).ok()?;
    // Skips the nonce.
    let name = parts.nth(1)?;
    Some(ParsedPointer { due_ms, name })
}
