//! What a machine starts in a run of the workload: which release, on which log, in which directory.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use catga::Servers;
use catga_host::Host;
use catga_tape::simulated::Server;
use catga_vocabulary::NodeName;
use parking_lot::Mutex;

use super::bucket::Bucket;
use super::view_excuses::ViewExcuses;
use crate::Log;
use crate::workload::coverage::Case;
use crate::workload::features::Feature;
use crate::workload::history::Happened;
use crate::workload::releases::Release;
use crate::workload::world::World;

/// The data directory after a restore.
pub(in crate::cluster) const RESTORED: &str = "/restored";

/// What the nodes keep of a log that they trim.
const RETAINED_BYTES: usize = 32 << 10;

/// How far the second release is rolled out.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Rollout {
    NotBegun,
    /// Each start may upgrade or downgrade its node.
    Mixed,
    Complete,
}

pub(in crate::cluster) struct Deployment {
    pub(in crate::cluster) log: Log,
    pub(in crate::cluster) world: Arc<World>,
    pub(in crate::cluster) history_segment_bytes: u64,
    /// Only [`Log::Server`] uses it.
    pub(super) server: Server,
    /// Whether the nodes trim the log on that server.
    cuts_log: bool,
    /// Whether they do so behind a checkpoint on that server.
    keeps_checkpoint: bool,
    /// Half of the runs with backups also have scheduled ones.
    pub(in crate::cluster) bucket: Option<Bucket>,
    pub(in crate::cluster) view_excuses: Mutex<ViewExcuses>,
    pub(super) rollout: Mutex<Rollout>,
    pub(super) has_grown: AtomicBool,
    pub(super) has_lost_downtime: AtomicBool,
    pub(super) is_restored: AtomicBool,
    /// The number of processes that all machines have started.
    pub(in crate::cluster) starts: AtomicU64,
}

impl Deployment {
    pub(super) fn new(log: Log, world: World, history_segment_bytes: u64) -> Self {
        let world = Arc::new(world);
        let server_seed = world.host.random();
        let server = Server::new(world.host.clone(), server_seed);
        if server_seed.is_multiple_of(2) {
            server.confirm_ends();
        }
        // Half of the runs rely on the disks of the nodes, a quarter on a checkpoint, and a quarter keep the whole log.
        let trimming = world.host.random() % 4;
        Self {
            log,
            history_segment_bytes,
            server,
            cuts_log: trimming != 3,
            keeps_checkpoint: trimming == 1,
            bucket: (world.has(Feature::Backups) && world.host.random().is_multiple_of(2))
                .then(|| Bucket::new(&world)),
            view_excuses: Mutex::new(ViewExcuses::new(world.features)),
            world,
            rollout: Mutex::new(Rollout::NotBegun),
            has_grown: AtomicBool::new(false),
            has_lost_downtime: AtomicBool::new(false),
            is_restored: AtomicBool::new(false),
            starts: AtomicU64::new(0),
        }
    }

    pub(in crate::cluster) fn is_single(&self) -> bool {
        self.log == Log::One || self.log == Log::Growing && !self.has_grown.load(Ordering::Relaxed)
    }

    /// The data directory, if it is not the usual one.
    pub(in crate::cluster) fn restored_dir(&self) -> Option<&'static str> {
        self.is_restored.load(Ordering::Relaxed).then_some(RESTORED)
    }

    /// Connects a new process of the machine `host` to the simulated server.
    pub(in crate::cluster) fn servers(&self, host: &Arc<dyn Host>, name: &str) -> Servers {
        let (store, courier) = self.server.connect(host, NodeName::new(name));
        let servers = Servers::connected(store, courier);
        if self.keeps_checkpoint {
            return servers.checkpoint_in_database().retained_bytes(RETAINED_BYTES);
        }
        if self.cuts_log { servers.cut_log().retained_bytes(RETAINED_BYTES) } else { servers }
    }

    /// How many of the last `records` of the server the nodes can certainly write again.
    pub(super) fn repairable(&self, records: usize) -> usize {
        let mut sizes = Vec::new();
        self.server.edit(|all| sizes.extend(all.iter().rev().take(records).map(bytes::Bytes::len)));
        // A node may hold an entry twice, and always holds the last record.
        while self.cuts_log && sizes.len() > 1 && sizes.iter().sum::<usize>() > RETAINED_BYTES / 3 {
            sizes.pop();
        }
        sizes.len()
    }

    /// Chooses the release for a machine that last ran the `former` one.
    pub(in crate::cluster) fn next_release(&self, former: Release) -> Release {
        let world = &self.world;
        // From the first event of the new schema on, the first release cannot serve.
        let is_new = |what: &Happened| matches!(what, Happened::Paid { is_upcast: false, .. });
        let next = match *self.rollout.lock() {
            _ if !world.has(Feature::Releases) => Release::First,
            Rollout::NotBegun => Release::First,
            Rollout::Mixed
                if world.bank.one_in(3) && !world.history.lock().events().any(is_new) =>
            {
                Release::First
            }
            Rollout::Mixed | Rollout::Complete => Release::Second,
        };
        if next != former {
            world.count(if next == Release::Second { Case::Upgrade } else { Case::Downgrade }, 1);
        }
        next
    }
}
