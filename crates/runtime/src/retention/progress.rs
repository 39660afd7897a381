//! How far the readers of each member are.

use catga_core::{Fault, StreamName};
use prost::Message;

use super::Demand;
use crate::agenda::stored::{encode, read};
use crate::commit::{Committer, Writes};

/// The prefix of the records in which members report their progress to the leader.
pub(super) const REPORTS: &str = "catga.agenda/progress/";

/// What the views, tables and subscribers of a member have read and will not read again after a restart.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct ReaderProgress {
    /// The journal time of the check. It counts only for what was due by then: a later release may read everything again.
    #[prost(uint64, tag = "1")]
    pub(super) at_ms: u64,
    /// No reader needs an event up to this offset.
    #[prost(uint64, tag = "2")]
    pub(super) upto: u64,
    /// The reader that needs the next event; empty if all have read what was due.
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
    /// The last report of `node`; one without progress if there is none.
    pub(super) async fn reported_by(committer: &Committer, node: &str) -> Result<Self, Fault> {
        Ok(read(&*committer.journal, &report_key(node)).await?.unwrap_or_default().1)
    }

    /// Records this as the report of this node, unless the last one says as much about `demand`.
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
