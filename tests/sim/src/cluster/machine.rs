//! Owns one simulated machine and the process of its node, which starts in the background, so that faults also hit
//! the start.

mod startup;

use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use catga::prelude::*;
use catga_host::{Host, timeout};
use catga_journal::{Journal, Role};
use catga_testkit::VirtualHost;
use catga_testkit::disk::SimDisk;
use catga_testkit::network::SimNetwork;
use catga_vocabulary::Offset;
use fastrand::Rng;
use parking_lot::Mutex;
use tokio::sync::oneshot;

use super::NODES;
use super::endpoint::MachineEndpoint;
use super::workload::{Deployment, RESTORED};
use crate::faulty_service::{NodeDeliveries, Observations};
use crate::invariants::MeasuredNode;
use crate::monitor::Monitor;
use crate::tuning::Tuning;
use crate::workload::coverage::Case;
use crate::workload::database::Database;
use crate::workload::releases::Release;
use crate::{Coverage, Invariant, Violation};

pub(super) const DATA: &str = "/data";

/// A simulated machine and the process of its node. Unlike the machines of the `tests` crate, it starts the process in
/// the background, so that faults also hit the startup. It also counts coverage.
pub(super) struct Machine {
    pub(super) number: usize,
    pub(super) host: Arc<VirtualHost>,
    process: Arc<Mutex<Process>>,
    observations: Arc<Observations>,
    /// Set if the machine runs the workload instead of the order service.
    workload: OnceLock<(Arc<Deployment>, Database)>,
    /// The release of the workload that it has started last.
    release: Mutex<Release>,
    /// The newest engine version that its build supports.
    engine: AtomicU32,
    /// Number of process starts.
    incarnations: AtomicU64,
    /// The times at which a restarted node has led from its start, and so may have measured a downtime.
    pub(super) led_from_restart_ms: Arc<Mutex<Vec<u64>>>,
    /// Calls that the node answered while it was not the leader.
    pub(super) forwarded: Arc<AtomicU64>,
    from_checkpoint: AtomicU64,
    /// Snapshots installed from a peer.
    taken_over: AtomicU64,
    /// Repairs of the history.
    mended: AtomicU64,
    replaced: AtomicU64,
}

#[derive(Default)]
struct Process {
    /// The process was started and has not ended.
    runs: bool,
    node: Option<Node>,
    journal: Option<Arc<dyn Journal>>,
    /// Why its last start failed.
    failed: Option<String>,
    /// The nemesis disturbs the disk, so a start may fail.
    disk_disturbed: bool,
    /// Number of failed disk calls when the process was started.
    faults: u64,
    /// The node has shut down, and no later start has succeeded.
    has_left: bool,
    /// The starts of other machines up to the end of the last process that had opened its journal.
    other_starts: u64,
}

impl Process {
    /// Returns why the node has failed or could not start.
    fn why_ended(&self) -> Option<String> {
        let failure = self.journal.as_ref().and_then(|journal| journal.failure());
        failure.map(|fault| fault.to_string()).or_else(|| self.failed.clone())
    }
}

/// Returns the name of machine `number` and of its node.
fn name(number: usize) -> String {
    format!("node{}", number + 1)
}

impl Machine {
    pub(super) fn new(
        number: usize,
        seed: u64,
        network: &SimNetwork,
        tuning: &Tuning,
        observations: &Arc<Observations>,
    ) -> Self {
        let disk = SimDisk::new(seed);
        disk.set_sync_time(tuning.sync_time.clone());
        disk.set_copy_on_write(tuning.copies_on_write);
        let host = VirtualHost::in_network(seed, disk, network, &name(number));
        Self {
            number,
            host,
            process: Arc::default(),
            observations: Arc::clone(observations),
            workload: OnceLock::new(),
            release: Mutex::default(),
            engine: AtomicU32::new(super::builds::NEWER),
            incarnations: AtomicU64::new(0),
            led_from_restart_ms: Arc::default(),
            forwarded: Arc::default(),
            from_checkpoint: AtomicU64::new(0),
            taken_over: AtomicU64::new(0),
            mended: AtomicU64::new(0),
            replaced: AtomicU64::new(0),
        }
    }

    pub(super) fn name(&self) -> String {
        name(self.number)
    }

    /// Makes the machine run the workload.
    pub(super) fn deploy(&self, deployment: &Arc<Deployment>) {
        // The simulated database writes its copies there.
        self.host.disk().set_real_dirs(&[DATA, RESTORED]);
        let database = Database::new(&deployment.world, &self.host);
        self.workload.get_or_init(|| (Arc::clone(deployment), database));
    }

    pub(super) fn runs_workload(&self) -> bool {
        self.workload.get().is_some()
    }

    pub(super) fn is_single(&self) -> bool {
        self.workload.get().is_some_and(|(deployment, _)| deployment.is_single())
    }

    pub(super) fn release(&self) -> Release {
        *self.release.lock()
    }

    /// Returns how often its disk was replaced.
    pub(super) fn replacements(&self) -> u64 {
        self.replaced.load(Ordering::Relaxed)
    }

    /// Returns the number of voters that the node knows.
    pub(super) fn voters(&self) -> usize {
        let status = self.node().map(|node| node.cluster().status());
        let settled = status.filter(|status| !status.is_changing);
        settled.map_or(0, |status| status.members.iter().filter(|member| member.has_vote).count())
    }

    /// Sets the newest engine version that the next process supports.
    pub(super) fn build(&self, version: u32) {
        self.engine.store(version, Ordering::Relaxed);
    }

    /// Returns the active engine version.
    pub(super) fn engine(&self) -> Option<u32> {
        self.journal().map(|journal| journal.engine().active)
    }

    /// Crashes the process, or with `power` cuts the power of the machine.
    pub(super) async fn end(&self, power: bool) {
        match power {
            true => self.host.power_cut().await,
            false => self.host.crash().await,
        }
        if let Some((_, database)) = self.workload.get().filter(|_| power) {
            database.power_cut();
        }
        self.add_process_counts();
        let former = {
            let mut process = self.process.lock();
            let Process { disk_disturbed, has_left, other_starts, .. } = *process;
            let other_starts =
                if process.journal.is_some() { self.other_starts() } else { other_starts };
            std::mem::replace(
                &mut *process,
                Process { disk_disturbed, has_left, other_starts, ..Process::default() },
            )
        };
        // Drop outside the lock, because dropping a node is slow.
        drop(former);
    }

    /// Shuts the node down, and kills it after a time limit.
    pub(super) async fn drain(&self) {
        if let Some(stopped) = self.request_shutdown() {
            let stopped = timeout(&*self.host, Duration::from_secs(5), stopped).await;
            if matches!(stopped, Ok(Ok(())))
                && !self.disk_has_failed()
                && !self.process.lock().disk_disturbed
            {
                self.observations.deliveries(&self.name(), NodeDeliveries::stopped);
            }
        }
        self.end(false).await;
    }

    /// Flips a bit in a history file. Returns false if no bit was flipped.
    pub(super) fn flip_a_bit(&self, rng: &mut Rng) -> bool {
        let disk = self.host.disk();
        let mut paths = disk.paths();
        paths.retain(|path| path.starts_with(DATA));
        paths.retain(|path| path.extension().is_some_and(|end| end == "history"));
        let Some(path) = rng.choice(&paths) else { return false };
        let length = disk.contents(path).map_or(0, |found| found.len() as u64);
        length > 0 && disk.flip_bit(path, rng.u64(..length)).is_ok()
    }

    /// Returns true if a disk call of this process has failed, which may stop it.
    pub(super) fn disk_has_failed(&self) -> bool {
        self.host.disk().counts().faults > self.process.lock().faults
    }

    pub(super) fn runs(&self) -> bool {
        self.process.lock().runs
    }

    pub(super) fn set_disk_disturbed(&self, disk_disturbed: bool) {
        self.process.lock().disk_disturbed = disk_disturbed;
    }

    /// Returns why the process ended. Fails if no disk fault explains it.
    pub(super) fn ended(&self) -> Result<Option<String>, Violation> {
        let disk_has_failed = self.disk_has_failed();
        let process = self.process.lock();
        match process.why_ended() {
            Some(why) if !process.disk_disturbed && !disk_has_failed => {
                let what = format!("{} does not start or has stopped: {why}", self.name());
                Err(Invariant::Liveness.broken(what))
            }
            why => Ok(why),
        }
    }

    /// Returns true if the node stopped on a corrupted file, with an error that names the data directory.
    pub(super) fn rejects_corrupt_data(&self) -> bool {
        let names_it = |why: String| why.contains(DATA);
        !self.disk_has_failed() && self.process.lock().why_ended().is_some_and(names_it)
    }

    pub(super) fn why_ended(&self) -> Option<String> {
        self.process.lock().why_ended()
    }

    pub(super) fn check_start(&self) -> Result<(), Violation> {
        self.ended().map(drop)
    }

    pub(super) fn serves(&self) -> bool {
        self.process.lock().node.is_some()
    }

    pub(super) fn node(&self) -> Option<Node> {
        self.process.lock().node.clone()
    }

    /// Ends the process and replaces the disk with an empty one.
    pub(super) async fn wipe(&self) {
        self.end(false).await;
        self.host.disk().wipe();
        if let Some((deployment, database)) = self.workload.get() {
            database.wipe();
            deployment.view_excuses.lock().note_disturbed_join(self.number);
        }
        self.observations.deliveries(&self.name(), |local| *local = NodeDeliveries::default());
        self.replaced.fetch_add(1, Ordering::Relaxed);
    }

    /// Empties the database of the tables, and keeps the disk.
    pub(super) fn lose_tables(&self) {
        if let Some((_, database)) = self.workload.get() {
            database.wipe();
        }
    }

    pub(super) fn journal(&self) -> Option<Arc<dyn Journal>> {
        self.process.lock().journal.clone()
    }

    pub(super) fn rolling_hash(&self) -> Option<(Offset, u64)> {
        self.journal().map(|journal| journal.rolling_hash())
    }

    /// Returns the term if the node reports that it is the leader.
    pub(super) fn leads(&self) -> Option<u64> {
        let leadership = self.journal()?.leadership();
        (leadership.role == Role::Leader).then_some(leadership.term)
    }

    /// Reports the rolling hash and the leadership to `monitor`.
    pub(super) fn report_to(&self, monitor: &Monitor) {
        if let Some(applied) = self.rolling_hash() {
            monitor.observe_hash(|| self.name(), applied);
        }
        if let Some(term) = self.leads() {
            monitor.leads(self.number, self.incarnation(), term);
        }
    }

    /// Shuts the node down without a time limit.
    pub(super) async fn stop(&self) {
        if let Some(stopped) = self.request_shutdown() {
            let _ = stopped.await;
        }
    }

    fn request_shutdown(&self) -> Option<oneshot::Receiver<()>> {
        let node = self.process.lock().node.take()?;
        self.process.lock().has_left = true;
        let (done, stopped) = oneshot::channel();
        let stop = async move {
            node.shutdown().await;
            let _ = done.send(());
        };
        drop(self.host.spawn("stop", Box::pin(stop)));
        Some(stopped)
    }

    /// Returns the number of the current process.
    pub(super) fn incarnation(&self) -> u64 {
        self.incarnations.load(Ordering::Relaxed)
    }

    /// Returns the context for measuring resources, if the node serves.
    pub(super) fn measured_node<'a>(
        &'a self,
        network: &'a SimNetwork,
        tuning: &'a Tuning,
    ) -> Option<MeasuredNode<'a>> {
        Some(MeasuredNode {
            name: self.name(),
            host: &self.host,
            node: self.node()?,
            tuning,
            peers: NODES as u64 - 1,
            network: Some(network),
        })
    }

    /// Returns whether a membership change is in progress, and the names of the members.
    pub(super) fn members(&self) -> Option<(bool, Vec<String>)> {
        let status = self.node()?.cluster().status();
        let names = status.members.iter().map(|member| member.name.to_string());
        Some((status.is_changing, names.collect()))
    }

    pub(super) fn describe(&self) -> String {
        let process = self.process.lock();
        let started = if process.node.is_some() { "started" } else { "not started" };
        match &process.journal {
            Some(journal) => {
                let (offset, hash) = journal.rolling_hash();
                let leadership = journal.leadership();
                format!("{} {started}, {leadership:?}, at {offset} {hash:x}", self.name())
            }
            None => format!("{} {started}, no journal, {:?}", self.name(), process.failed),
        }
    }

    /// Adds the counts of the process that is about to end.
    fn add_process_counts(&self) {
        let Some(journal) = self.journal() else { return };
        let checkpoint = journal.checkpoint();
        let began = u64::from(checkpoint.started_at > Offset::ZERO);
        self.from_checkpoint.fetch_add(began, Ordering::Relaxed);
        self.taken_over.fetch_add(checkpoint.taken_over, Ordering::Relaxed);
        self.mended.fetch_add(checkpoint.repaired, Ordering::Relaxed);
        if let Some((deployment, _)) = self.workload.get() {
            deployment.world.count(Case::CompactedSegment, checkpoint.compacted as usize);
        }
    }

    pub(super) fn count(&self, coverage: &mut Coverage) {
        self.add_process_counts();
        coverage.from_checkpoint += self.from_checkpoint.load(Ordering::Relaxed);
        coverage.cluster.taken_over += self.taken_over.load(Ordering::Relaxed);
        coverage.cluster.replaced += self.replaced.load(Ordering::Relaxed);
        coverage.cluster.mended += self.mended.load(Ordering::Relaxed);
        coverage.cluster.forwarded += self.forwarded.load(Ordering::Relaxed);
    }

    /// Returns the node as an endpoint for clients, if it serves.
    pub(super) fn endpoint(&self, outside: &Arc<VirtualHost>) -> Option<MachineEndpoint<'_>> {
        let node = self.process.lock().node.clone()?;
        Some(MachineEndpoint { machine: self, node, outside: Arc::clone(outside) })
    }
}
