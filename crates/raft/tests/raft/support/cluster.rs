use std::cell::RefCell;
use std::ops::Deref;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use catga_host::Host;
use catga_journal::conformance::{Abilities, LogHarness, Recorder};
use catga_journal::{Log, LogIndex};
use catga_raft::{Options, RaftLog, Snapshot, SnapshotFiles, SnapshotStore};
use catga_virtual_host::disk::Lost;
use catga_virtual_host::{Trace, VirtualHost};
use futures_util::FutureExt;
use tokio::time::Instant;

use super::{Machines, Tally, member, ms, name};

/// A cluster of Raft logs, which deliver to a [`Recorder`].
pub(crate) struct Cluster {
    machines: Machines<RaftLog>,
    pub(crate) trace: Trace,
    /// Small by default, so that a snapshot has many parts.
    pub(crate) snapshot_part_bytes: usize,
    /// The machine of the test.
    host: Arc<VirtualHost>,
    recorder: RefCell<Recorder>,
}

impl Deref for Cluster {
    type Target = Machines<RaftLog>;

    fn deref(&self) -> &Self::Target {
        &self.machines
    }
}

/// The recorder restarts from older states than snapshots, which are then installed again.
pub(crate) const ALL: LogIndex = LogIndex { term: u64::MAX, index: u64::MAX };

impl Cluster {
    pub(crate) fn new(nodes: usize, seed: u64) -> Self {
        let trace = Trace::new();
        let machines = Machines::new(nodes, seed, trace.clone());
        Self {
            machines,
            trace,
            snapshot_part_bytes: 64,
            host: VirtualHost::new(seed),
            recorder: RefCell::default(),
        }
    }

    /// Starts `nodes` nodes and waits for a leader.
    pub(crate) async fn started(nodes: usize, seed: u64) -> (Self, Recorder) {
        let mut cluster = Self::new(nodes, seed);
        let recorder = Recorder::default();
        cluster.open(&recorder).await;
        cluster.wait_for("a leader", || cluster.leader().is_some()).await;
        (cluster, recorder)
    }

    /// Starts a stopped node.
    pub(crate) async fn start(&self, node: usize) {
        let applier = self.recorder.borrow().applier(node);
        let open = self.boot(node, async |mut opening| {
            opening.options.snapshot_part_bytes = self.snapshot_part_bytes;
            Arc::new(opening.log(applier, Some(ALL)).await)
        });
        open.await;
    }

    /// Crashes a running node, which loses unsynced data.
    pub(crate) async fn crash_losing(&self, node: usize, lost: Lost) {
        self.stop(node, false).await;
        self.hosts[node].disk().crash_losing(lost);
    }

    /// Sets how long each sync of a disk takes.
    pub(crate) fn set_sync_time(&self, node: usize, time: Duration) {
        self.hosts[node].disk().set_sync_time(time..=time);
    }

    /// Blocks the direction from one node to another.
    pub(crate) fn cut(&self, from: usize, to: usize) {
        self.network.cut(&name(from), &name(to));
    }

    /// Ends all faults of the network.
    pub(crate) fn heal_all(&self) {
        self.network.heal_all();
        self.traffic.heal();
    }

    pub(crate) fn term(&self) -> u64 {
        let terms = (0..self.nodes()).filter_map(|node| self.log(node)).map(|log| log.term());
        terms.max().expect("one runs")
    }

    /// The newest snapshot on the disk of `node`.
    pub(crate) async fn snapshot(&self, node: usize) -> Option<Snapshot> {
        let host: Arc<dyn Host> = self.hosts[node].clone();
        let dir = Path::new("/data/snapshots").into();
        let files = SnapshotFiles::open(&host, host.files(), dir, Some(ALL), None);
        files.expect("a valid snapshot").load().await.expect("readable")
    }

    /// Appends on the leader until `entry` is acknowledged; returns how long that took.
    pub(crate) async fn write(&self, tally: &mut Tally, entry: &str) -> Duration {
        let start = Instant::now();
        for attempt in 0.. {
            assert!(start.elapsed() < ms(10_000), "{entry} is not acknowledged");
            if let Some(leader) = self.leader() {
                let entry = Bytes::from(format!("{entry}-{attempt}"));
                let answer = self.at(leader).append(entry.clone()).await;
                let acked = answer.is_ok();
                tally.note(entry, answer);
                if acked {
                    break;
                }
            }
            tokio::time::sleep(ms(1)).await;
        }
        start.elapsed()
    }

    /// Waits until all nodes have delivered what was acknowledged, and checks the contract.
    pub(crate) async fn wait_and_check(&self, recorder: &Recorder, tally: &Tally) {
        let arrived = || tally.arrived(self.nodes(), recorder);
        self.wait_for("delivery of everything on all nodes", arrived).await;
        tally.check(self.nodes(), recorder);
    }
}

/// Stops all tasks, since the suite opens many clusters in one runtime.
impl Drop for Cluster {
    fn drop(&mut self) {
        for host in &self.machines.hosts {
            let _ = host.crash().now_or_never();
        }
    }
}

impl LogHarness for Cluster {
    type Log = RaftLog;

    fn nodes(&self) -> usize {
        self.hosts.len()
    }

    fn host(&self) -> Arc<dyn Host> {
        self.host.clone()
    }

    fn abilities(&self) -> Abilities {
        let several = self.nodes() > 1;
        Abilities { isolate: several, crash: true, install: several }
    }

    fn patience(&self) -> Duration {
        ms(30_000)
    }

    fn largest_entry(&self) -> Option<usize> {
        Some(Options::new(0, 0).entry_bytes_max)
    }

    async fn open(&mut self, recorder: &Recorder) {
        self.recorder.replace(recorder.clone());
        for node in 0..self.nodes() {
            self.start(node).await;
        }
        let first = self.at(0).initialize((0..self.nodes()).map(member).collect()).await;
        first.expect("the first node is empty and a member");
    }

    fn log(&self, node: usize) -> Option<Arc<RaftLog>> {
        self.running(node)
    }

    async fn isolate(&mut self, node: usize) {
        self.network.isolate(&name(node));
    }

    async fn heal(&mut self) {
        self.heal_all();
    }

    async fn crash(&mut self, node: usize) {
        self.crash_losing(node, Lost::Some).await;
    }

    async fn restart(&mut self, node: usize, recorder: &Recorder) {
        self.recorder.replace(recorder.clone());
        self.start(node).await;
    }

    async fn install_snapshot(&mut self, node: usize) {
        self.traffic.starve(node);
        let other = || self.machines.leader().filter(|leader| *leader != node);
        // Blank entries are enough to leave the node behind, and the suite does not see them.
        let (leader, applied) = loop {
            self.wait_for("another leader", || other().is_some()).await;
            let leader = other().expect("there was one");
            match self.at(leader).raft().write_blank().await {
                Ok(written) => break (leader, written.log_id),
                Err(_) => tokio::time::sleep(ms(50)).await,
            }
        };
        self.recorder.borrow().checkpoint(leader);
        let log = self.at(leader);
        log.trim(LogIndex { term: applied.leader_id.term, index: applied.index }).await;
        self.wait_for("purged log", || log.progress().purged >= Some(applied.index)).await;
        self.traffic.heal();
    }
}
