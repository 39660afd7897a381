use std::collections::BTreeMap;
use std::path::Path;

use catga::prelude::*;
use catga_testkit::VirtualHost;
use catga_testkit::network::SimNetwork;

use super::{Gauge, Measured};
use crate::faulty_service::FILLING_BYTES;
use crate::tuning::Tuning;

/// Projections of a node; each has a task and a checkpoint file.
const PROJECTIONS: u64 = 4;

/// The stores of the indexes of orders; each has a task, a manifest and tables.
const INDEX_STORES: u64 = 2;

/// Per-node subscribers; each has a task and a cursor file.
const NODE_SUBSCRIBERS: u64 = 2;

/// Files that a node reserves for a full disk.
const RESERVED_PIECES: u64 = 16;

/// A node, its machine and their configuration.
pub(crate) struct MeasuredNode<'a> {
    pub(crate) name: String,
    pub(crate) host: &'a VirtualHost,
    pub(crate) node: Node,
    pub(crate) tuning: &'a Tuning,
    /// Number of other nodes.
    pub(crate) peers: u64,
    pub(crate) network: Option<&'a SimNetwork>,
}

impl MeasuredNode<'_> {
    pub(super) fn measure(&self) -> Measured {
        let mut measured = Measured::new();
        let mut add = |name: &str, count: u64, most: u64| {
            measured.insert(format!("{} {name}", self.name), Gauge { count, most });
        };
        let mut tasks = BTreeMap::<&str, u64>::new();
        for name in self.host.tasks() {
            *tasks.entry(name).or_default() += 1;
        }
        for (name, count) in tasks {
            add(&format!("tasks `{name}`"), count, self.tasks_most(name));
        }
        if let Some(network) = self.network {
            add("connections", network.connections(&self.name) as u64, 2 * self.peers);
        }
        let disk = self.host.disk();
        let mut files = BTreeMap::<String, u64>::new();
        for path in disk.paths() {
            *files.entry(kind(&path)).or_default() += 1;
        }
        // No deleted file is still open.
        add("open files", disk.open_files() as u64, files.values().sum());
        for (kind, count) in files {
            add(&format!("files `{kind}`"), count, self.files_most(&kind));
        }
        add("bytes on disk", disk.used_bytes(), u64::MAX);
        for held in self.node.held() {
            add(held.what, held.count as u64, self.held_most(held.what, held.most));
        }
        measured
    }

    /// Returns how many tasks of a name an idle node may have: zero for unknown names.
    fn tasks_most(&self, name: &str) -> u64 {
        match name {
            "apply" | "checkpointer" | "deadlines" | "startup-listener" | "journal-batcher"
            | "journal-watch" | "link deadlines" | "log-flush" | "history-repair"
            | "membership" | "raft" | "session" | "engine-upgrade" | "releases" | "agenda" => 1,
            "compaction" | "compactor" | "summarizer" | "sweeper" | "retention" => 1,
            "backlogs" => 1,
            "health" | "foreign-cursors" | "index-repair" | "followers" | "leases" => 1,
            "history-scrub" | "segment-scrub" | "unknown-events" | "compressor" | "compression" => {
                1
            }
            // One cluster subscriber, and the per-node subscribers.
            "subscriber" => 1 + NODE_SUBSCRIBERS,
            "cursors" | "pauses" => 1,
            // The name of an absent peer is resolved repeatedly.
            "name lookup" => 1 + self.peers,
            // Keeps running after the first received snapshot.
            "snapshot-receive" => 1,
            "projection" => PROJECTIONS,
            "indexes" => 1,
            // A member with indexes checks whether a peer can replace it.
            "table-watch" => 1,
            // The indexes of another executable answer until the disk has room for new ones.
            "index files" => INDEX_STORES,
            "refold" => PROJECTIONS + 1,
            // One connection in each direction.
            "peer link" | "peer" => self.peers,
            _ => 0,
        }
    }

    /// Returns how many files of a kind may exist: zero for unknown kinds, such as parts of an
    /// unfinished snapshot.
    fn files_most(&self, kind: &str) -> u64 {
        match kind {
            // The newest file, and an older file that may be in transfer to a peer.
            "checkpoint" | "snapshot" => 2,
            // A checkpoint, its proof, and the temporary file of an interrupted write.
            "view" => 3 * PROJECTIONS,
            // A manifest, and the temporary file of an interrupted write.
            "index manifest" => 2 * INDEX_STORES,
            "cursor" | "known" => NODE_SUBSCRIBERS,
            "reserve" => RESERVED_PIECES,
            // The identity, the initial membership, the lock and the notes of attempts.
            "" => 4,
            "log" => {
                let Tuning { segment_bytes, checkpoint_bytes, log_kept_bytes, .. } = self.tuning;
                // The retained log, plus the appends since the second newest checkpoint. Segments are at least half
                // full. Add a partial segment at each end, and the preallocated segment.
                let bytes = log_kept_bytes + 2 * (*checkpoint_bytes).max(2 * FILLING_BYTES);
                2 * bytes as u64 / segment_bytes + 4
            }
            // Grow with the history.
            "history" | "index" => u64::MAX,
            _ => 0,
        }
    }

    fn held_most(&self, what: &str, most: Option<usize>) -> u64 {
        // Each entry of a table belongs to an effect that counted.
        let counted = self.node.position().offset.0;
        let most = most.map_or(counted, |most| (most as u64).min(counted));
        match what {
            // May include the node's own address, if the node replaced a member.
            "links" => 1 + self.peers,
            "connections of peers" => 2 * self.peers,
            "sessions" => 1 + self.peers,
            "ids" | "ids below marks" | "keys" => most,
            // Heartbeats to each peer.
            "requests asked" => 2 * self.peers,
            _ => 0,
        }
    }
}

/// Returns the kind of a file: by its directory if that tells it, otherwise its extension.
fn kind(path: &Path) -> String {
    let dir = path.parent().and_then(Path::file_name).and_then(|dir| dir.to_str());
    match dir {
        Some("order-0" | "order-1") if path.extension().is_none_or(|end| end != "index") => {
            "index manifest".to_owned()
        }
        Some("views") => "view".to_owned(),
        Some("reserve") => "reserve".to_owned(),
        _ => path.extension().unwrap_or_default().to_string_lossy().into_owned(),
    }
}
