//! Tracks the latest journal position in a callee's answers, and warns if several journals answer at its address.
//!
//! That happens if two nodes of the callee do not share their data, for example because each has its own journal in
//! memory. A repeated command could then run once in each journal.

use catga_vocabulary::Position;

use crate::FindingCode;
use crate::base::context::NodeContext;

#[derive(Debug, Default)]
pub(super) struct SeenPosition {
    pub(super) latest: Option<Position>,
    /// The incarnations that answered before the latest one. A restore or a restart never brings back an old
    /// incarnation, so if one of these answers again, it belongs to a second journal.
    former: [Option<u64>; 8],
}

impl SeenPosition {
    pub(super) fn note(&mut self, position: Position, application: &str, node: &NodeContext) {
        if let Some(other) =
            self.latest.take_if(|latest| latest.incarnation != position.incarnation)
        {
            if self.former.contains(&Some(position.incarnation)) {
                let message = format!(
                    "several journals answer for `{application}` in turn, so a key may count twice; give all its \
                     nodes one journal"
                );
                let finding = FindingCode::ImportSeveralJournals.finding(message);
                node.findings.warn(finding.with("application", application));
            }
            self.former.rotate_right(1);
            self.former[0] = Some(other.incarnation);
        }
        self.latest = self.latest.max(Some(position));
    }
}
