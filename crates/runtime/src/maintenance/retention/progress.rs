//! The progress of each member's readers.

use catga_core::{Fault, Offset, StreamName};
use prost::Message;

use super::Demand;
use crate::base::context::Feature;
use crate::command::Commands;
use crate::command::commit::Writes;
use crate::command::stored::{encode, read};

const LOG_TARGET: &str = "catga_runtime::upkeep::retention::progress";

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

/// Removes the report of this node's former process, before any reader of this one begins: a reader may start again from
/// the first event, and must get all earlier events of a stream or none.
pub(crate) async fn withdraw_report(commands: &Commands) {
    let key = report_key(commands.node.name.as_str());
    let withdraw = async {
        if commands.node.peers.is_none() || commands.node.journal.record(&key).await?.is_none() {
            return Ok(());
        }
        let mut writes = Writes::default();
        writes.delete(key.clone());
        commands.request_writes(writes).await
    };
    // Such as while the journal is full. A view that then misses an event is a finding.
    if let Err(fault) = withdraw.await {
        tracing::warn!(target: LOG_TARGET, %fault, "cannot withdraw this node's report of what it has read");
    }
}

impl ReaderProgress {
    /// The last report of `node` with the offset of its record, or zero progress if it has not reported.
    pub(super) async fn reported_by(
        commands: &Commands,
        node: &str,
    ) -> Result<(Option<Offset>, Self), Fault> {
        let (offset, report) = read(&*commands.node.journal, &report_key(node)).await?.unzip();
        Ok((offset, report.unwrap_or_default()))
    }

    /// Records this node's report, unless its last report is equal and already covers `demand`.
    pub(super) async fn report(&self, commands: &Commands, demand: Demand) -> Result<(), Fault> {
        let node = commands.node.name.as_str();
        let (_, last) = Self::reported_by(commands, node).await?;
        if !commands.node.has(Feature::Forgetting)
            || (last.at_ms >= demand.due_ms && last == Self { at_ms: last.at_ms, ..self.clone() })
        {
            return Ok(());
        }
        let mut writes = Writes::default();
        writes.put(report_key(node), encode(self));
        commands.request_writes(writes).await
    }
}
