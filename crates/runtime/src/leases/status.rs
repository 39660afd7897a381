//! Lists the leases of the whole cluster from their records in the journal, so that operators see who holds them.

use catga_journal::Journal;
use catga_vocabulary::{Fault, Timestamp};
use serde::Serialize;

use crate::Listing;
use crate::command::leases::{self, LeaseRecord};
use crate::scheduler::listing::RecordScan;

/// A lease that is recorded in the journal. Its holder may have died: a dead holder's lease is still listed until it
/// expires.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct LeaseStatus {
    /// The name of the lease.
    pub name: String,
    /// The node of the holder.
    pub node: String,
    /// The fencing token of the holder.
    pub token: u64,
    /// When the lease was acquired, by the clock of the holder's node.
    pub since: Timestamp,
}

/// Lists at most `limit` leases in the order of their names, beginning at the name `from`.
pub(crate) async fn list(
    journal: &dyn Journal,
    from: &str,
    limit: usize,
) -> Result<Listing<LeaseStatus>, Fault> {
    let scan = RecordScan::new(journal, leases::PREFIX, from);
    scan.list(limit, |name, offset, record: LeaseRecord| {
        Some(LeaseStatus {
            name: name.to_owned(),
            token: record.token(offset),
            since: Timestamp::from_millis(record.since_ms),
            node: record.node,
        })
    })
    .await
}
