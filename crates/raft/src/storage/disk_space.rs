use std::sync::Arc;

use crate::StorageContext;
use crate::storage::full_peers::PeersWithoutSpace;

/// The disk space for log entries, on this node and on its peers.
#[derive(Clone)]
pub(crate) struct DiskSpace {
    pub(crate) storage: Arc<dyn StorageContext>,
    pub(crate) full_peers: PeersWithoutSpace,
}

impl DiskSpace {
    /// True while the disk of this node is full.
    pub(crate) fn is_full(&self) -> bool {
        self.storage.is_full()
    }
}

catga_host::debug_fields!(DiskSpace { full_peers, .. });
