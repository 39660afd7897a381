//! Folds a projection or a table outside a node.

use catga_vocabulary::RecordedEvent;

/// The state of a projection or a table. Panics of the program are not caught.
pub(super) trait ViewFold {
    fn fold(&mut self, event: &RecordedEvent) -> Result<(), String>;

    /// A hash of the state that does not depend on the order of rows, or of the items of maps and lists.
    fn digest(&mut self) -> Result<u64, String>;
}
