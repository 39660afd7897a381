use catga_core::{Fault, Timestamp};
use catga_journal::Journal;
use serde::Serialize;

use crate::Listing;
use crate::command::leases::{self, LeaseRecord};
use crate::scheduler::listing::RecordScan;

/// A lease that a process holds, or has held and that has not expired yet.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct LeaseStatus {
    /// Its name.
    pub name: String,
    /// The node of the holder.
    pub node: String,
    /// Its fencing token.
    pub token: u64,
    /// When it was acquired, by the clock of that node.
    pub since: Timestamp,
}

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
