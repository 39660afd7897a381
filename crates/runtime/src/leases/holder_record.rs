//! The holder record, which a process has in the journal while it holds at least one lease.
//!
//! The process renews all of its leases by rewriting this one record. Each node watches the holder records, and ends
//! the leases of a process whose record has stayed unchanged for the lease time.

use catga_vocabulary::StreamName;
use prost::Message;

/// The key of a holder record is this prefix, followed by the id of the holder.
pub(super) const PREFIX: &str = "catga.agenda/holder/";

/// The record of one process that holds leases.
#[derive(Clone, PartialEq, Message)]
pub(super) struct HolderRecord {
    /// The random id of the holder. The record of each of its leases has the same id.
    #[prost(fixed64, tag = "1")]
    pub(super) id: u64,
    /// The holder's `limits.lease_time`. Other nodes wait this long for a renewal, whatever their own setting is.
    #[prost(uint64, tag = "2")]
    pub(super) lease_time_ms: u64,
    /// The incarnation of the journal at this write. A restore from a backup changes the incarnation, so a record with
    /// another value came from the backup.
    #[prost(fixed64, tag = "3")]
    pub(super) incarnation: u64,
    /// The wall time of this write. Expiry does not use it. It only lets `try_acquire` guess that the holder has died,
    /// and wait for the expiry instead of returning `None`.
    #[prost(uint64, tag = "4")]
    pub(super) renewed_ms: u64,
}

impl HolderRecord {
    /// The key of the record of the holder `id`.
    pub(super) fn key(id: u64) -> StreamName {
        StreamName::from_stored(format!("{PREFIX}{id:016x}"))
    }
}
