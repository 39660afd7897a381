//! Identifies a chain: the subscribers, jobs, calls and sagas that all go back to one first [cause](super::cause).
//!
//! Sagas record which events they have received, and the keys of those records contain the chain's identity. So when a
//! command sends itself each month, February's saga can see that January's saga has already received a payment.

use catga_vocabulary::payload_hash;

/// The identity of a chain. It is made from the first cause, so it stays the same when the chain repeats itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Chain {
    /// The offset at which the chain began.
    pub(crate) offset: u64,
    /// If an event began the chain, the hash of its stream's name. Otherwise the hash of the empty string.
    pub(super) stream_hash: u64,
    /// The version of that event.
    pub(super) version: u64,
    /// The hash of the name of the first command or subscriber in the chain.
    pub(super) first_name: u32,
}

impl Chain {
    /// The name of the chain in the keys of records.
    pub(crate) fn key(self) -> String {
        format!("{:x}.{:x}.{:x}.{:x}", self.offset, self.stream_hash, self.version, self.first_name)
    }

    /// The version of the event that began the chain, if that event is in `stream`. Otherwise zero.
    pub(crate) fn version_in(self, stream: &str) -> u64 {
        if self.stream_hash == payload_hash(stream.as_bytes()) { self.version } else { 0 }
    }
}
