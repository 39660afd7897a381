use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// Tells a log that its replica has no room for a checkpoint, and holds too many entries in memory meanwhile.
///
/// The log itself may still have room: a limit of the size of files stops the larger files of the history first. It
/// should then behave as on a full disk, or else the memory and the log grow without a bound.
#[derive(Clone, Debug, Default)]
pub struct CheckpointBacklog(Arc<AtomicBool>);

impl CheckpointBacklog {
    /// True while the log should store no further entries.
    pub fn is_full(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }

    pub(super) fn set_full(&self, is_full: bool) {
        self.0.store(is_full, Ordering::Relaxed);
    }
}
