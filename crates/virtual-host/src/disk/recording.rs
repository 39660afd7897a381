use super::change::DiskChange;
use super::state::DiskState;

/// The changes of a disk since [`SimDisk::record`](super::SimDisk::record), and its state before them.
/// Clones share the written data.
#[derive(Clone, Debug)]
pub struct Recording {
    pub(super) base: DiskState,
    pub(super) changes: Vec<DiskChange>,
}

impl Recording {
    /// The number of changes.
    pub fn len(&self) -> usize {
        self.changes.len()
    }

    /// True if there are no changes.
    pub fn is_empty(&self) -> bool {
        self.changes.is_empty()
    }
}
