//! The progress of each member's readers.

use catga_core::{Fault, StreamName};
use prost::Message;

use super::Demand;
use crate::agenda::stored::{encode, read};
use crate::commit::{Committer, Writes};

/// The prefix of the records in which members report their progress to the leader.
pub(super) const REPORTS: &str = "catga.agenda/progress/";

/// The durable progress of a member's views, tables and subscribers.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct ReaderProgress {
    /// The journal time of the check. It covers only entries due by then: a later release may reread everything.
    #[prost(uint64, tag = "1")]
    pub(super) at_ms: u64,
    /// No reader needs an event up to this offset.
    #[prost(uint64, tag = "2")]
    pub(super) upto: u64,
    /// The slowest reader; empty if all readers have read the due events.
    #[prost(string, tag = "3")]
    pub(super) slowest: String,
    /// The subscribers that may have dead letters.
    #[prost(string, repeated, tag = "4")]
    pub(super) subscribers: Vec<String>,
}

pub(super) fn report_key(node: &str) -> StreamName {
    StreamName::from_stored([REPORTS, node].concat())
}

impl ReaderProgress {
    /// The last report of `node`, or zero progress if it has not reported.
    pub(super) async fn reported_by(committer: &Committer, node: &str) -> Result<Self, Fault> {
        Ok(read(&*committer.journal, &report_key(node)).await?.unwrap_or_default().1)
    }

    /// Records this node's report, unless its last report is equal and already covers `demand`.
    pub(super) async fn report(&self, committer: &Committer, demand: Demand) -> Result<(), Fault> {
        let node = committer.node.as_str();
        let last = Self::reported_by(committer, node).await?;
        if !committer.forgets_events()
            || (last.at_ms >= demand.due_ms && last == Self { at_ms: last.at_ms, ..self.clone() })
        {
            return Ok(());
        }
        let mut writes = Writes::default();
        writes.put(report_key(node), encode(self));
        committer.request_writes(writes).await
    }
}
