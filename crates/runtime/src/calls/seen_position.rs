//! Follows the positions in the answers of a callee, and notices two journals behind its address.

use catga_core::Position;

use crate::FindingCode;
use crate::base::context::NodeContext;

#[derive(Debug, Default)]
pub(super) struct SeenPosition {
    pub(super) latest: Option<Position>,
    /// The last incarnations that another one has followed. After a restore or a restart, none of them returns.
    former: [Option<u64>; 8],
}

impl SeenPosition {
    pub(super) fn note(&mut self, position: Position, application: &str, node: &NodeContext) {
        if let Some(other) = self.latest.take_if(|it| it.incarnation != position.incarnation) {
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
