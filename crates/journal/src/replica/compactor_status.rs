//! The compactor's progress and last error, for the status of a replica.

use std::sync::atomic::{AtomicU64, Ordering};

use catga_core::Fault;
use parking_lot::Mutex;

#[derive(Debug, Default)]
pub(super) struct CompactorStatus {
    compacted: AtomicU64,
    fault: Mutex<Option<Fault>>,
}

impl CompactorStatus {
    /// The number of segments that were rewritten since the process started.
    pub(super) fn compacted(&self) -> u64 {
        self.compacted.load(Ordering::Relaxed)
    }

    /// Why the last round failed.
    pub(super) fn fault(&self) -> Option<Fault> {
        self.fault.lock().clone()
    }

    pub(super) fn count_segment(&self) {
        self.compacted.fetch_add(1, Ordering::Relaxed);
    }

    pub(super) fn set_fault(&self, fault: Option<Fault>) {
        *self.fault.lock() = fault;
    }
}
