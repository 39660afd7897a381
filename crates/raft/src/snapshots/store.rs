use std::io;

use catga_host::BoxFuture;
use catga_journal::LogSnapshot;
use openraft::alias::SnapshotOf;

use crate::TypeConfig;

/// The state of an applier, with its log id and membership.
pub type Snapshot = SnapshotOf<TypeConfig, LogSnapshot>;

/// Stores the newest snapshot of a node.
///
/// # Contract
/// 1. When `save` returns, the snapshot and all files that it refers to are durable.
/// 2. `load` returns the saved snapshot with the greatest log id, also after a restart. A snapshot
///    that is saved late does not replace a newer one, since the log below the newer one may be
///    purged.
/// 3. When `save` fails or is interrupted, the former snapshot is intact.
pub trait SnapshotStore: Send + Sync + 'static {
    /// Saves `snapshot` durably.
    fn save(&self, snapshot: Snapshot) -> BoxFuture<'_, io::Result<()>>;

    /// Loads the newest snapshot, if there is one.
    fn load(&self) -> BoxFuture<'_, io::Result<Option<Snapshot>>>;
}
