//! The report in which a member tells the leader how far its views and subscribers have read.
//!
//! Each follower has one record in the journal, and updates that record while entries of the retention queues are
//! *due*, that is, while some events have outlived their retention period. The leader forgets an event only if every
//! member has reported that it no longer needs the event. A node withdraws its report when it starts.

use catga_vocabulary::{Fault, Offset, StreamName};
use prost::Message;

use super::DueSummary;
use crate::base::context::NodeContext;
use crate::command::Commands;
use crate::command::commit::Writes;
use crate::command::stored::{encode, read};

/// A report's key is this prefix, followed by the member's name.
pub(super) const REPORTS: &str = "catga.agenda/progress/";

/// How far the projections, tables and subscribers of one member have read. Only progress that survives a restart
/// counts.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct ReaderProgress {
    /// The journal time at which the member checked its readers.
    ///
    /// The report covers only the entries that were due by then. It says nothing about entries that become due later:
    /// by that time, the member may run a new release that reads the whole history again.
    #[prost(uint64, tag = "1")]
    pub(super) at_ms: u64,
    /// No reader of the member needs an event up to this offset.
    #[prost(uint64, tag = "2")]
    pub(super) upto: u64,
    /// The name of the slowest reader, for messages to operators, such as "table `sales`". Empty if all readers have
    /// read the due events.
    #[prost(string, tag = "3")]
    pub(super) slowest: String,
    /// The names of the member's subscribers that may have dead letters. The leader looks up the dead letters itself.
    #[prost(string, repeated, tag = "4")]
    pub(super) subscribers: Vec<String>,
}

/// The key of the record with the report of `node`.
pub(super) fn report_key(node: &str) -> StreamName {
    StreamName::from_stored([REPORTS, node].concat())
}

/// Removes the report that this node made before it restarted. Call this before any view or subscriber begins to read.
///
/// A reader of the new process may start again from the first event, and must then get either all old events of a
/// stream or none of them. With the old report, the leader could forget these events halfway through that read.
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

    // The removal fails while the journal is full, for example. The node starts anyway: if a view then misses an event,
    // a finding reports that.
    if let Err(fault) = withdraw.await {
        tracing::warn!(%fault, "cannot withdraw this node's report of what it has read");
    }
}

impl ReaderProgress {
    /// Returns the offset at which `node` wrote its last report, and that report. If `node` has no report, returns
    /// `None` and a report of zero progress.
    pub(super) async fn reported_by(
        node: &NodeContext,
        member: &str,
    ) -> Result<(Option<Offset>, Self), Fault> {
        let (offset, report) = read(&*node.journal, &report_key(member)).await?.unzip();
        Ok((offset, report.unwrap_or_default()))
    }

    /// Records this progress as the report of this node, unless the leader would learn nothing from it.
    pub(super) async fn report(&self, commands: &Commands, due: DueSummary) -> Result<(), Fault> {
        let node = commands.node.name.as_str();
        let (_offset, last_report) = Self::reported_by(&commands.node, node).await?;
        let covers_due_entries = last_report.at_ms >= due.last_due_ms;
        if covers_due_entries && self.equals_except_for_time(&last_report) {
            return Ok(());
        }

        let mut writes = Writes::default();
        writes.put(report_key(node), encode(self));
        commands.request_writes(writes).await
    }

    /// True if all fields other than `at_ms` are equal.
    fn equals_except_for_time(&self, other: &Self) -> bool {
        *other == Self { at_ms: other.at_ms, ..self.clone() }
    }

    /// Lowers the progress to `upto`, the offset that one reader has reached, if that reader is the slowest so far.
    pub(super) fn add_reader(&mut self, kind: &str, name: &str, upto: Offset) {
        if upto.0 < self.upto {
            self.upto = upto.0;
            self.slowest = format!("{kind} `{name}`");
        }
    }
}
