//! The faults of a run of the workload: those of the nemesis, and those of files, the server, the broker, the bucket
//! and a release. In the middle of the run, a single node grows to a cluster, and a server loses its last records.

use std::sync::atomic::Ordering;
use std::time::Duration;

use catga::Timestamp;
use catga_host::Host;
use catga_tape::Ends;
use catga_tape::simulated::Faults;
use catga_vocabulary::NodeName;
use fastrand::Rng;

use super::bucket::BucketFault;
use super::deployment::Rollout;
use super::file_faults::FileFaults;
use super::{WorkloadRun, careless_release, contention};
use crate::cluster::builds::Builds;
use crate::cluster::machine::Machine;
use crate::cluster::nemesis::{Kinds, Nemesis};
use crate::cluster::{ClusterSimulation, NODES};
use crate::invariants::eventually;
use crate::workload::coverage::Case;
use crate::workload::features::Feature;
use crate::workload::releases::Release;
use crate::{Log, Violation};

/// The maximum wall clock skew. A clock that is behind delays dated sends and schedules, and thus the run.
pub(super) const SKEW_MAX_MS: u64 = 1_500;

/// Long enough for all nodes on a server to read its last record.
const CALM: Duration = Duration::from_millis(400);

pub(super) struct Disturbance<'a> {
    run: WorkloadRun<'a>,
    rng: Rng,
    files: FileFaults<'a>,
    /// The chance of a fault of files at each step.
    files_chance: f64,
}

impl<'a> Disturbance<'a> {
    pub(super) fn new(run: WorkloadRun<'a>, mut rng: Rng) -> Self {
        let files = FileFaults::new(run, rng.fork());
        Self { run, files, files_chance: [0.0, 0.2, 0.6][rng.usize(..3)], rng }
    }

    /// Injects faults for `ticks`. Afterwards all nodes serve, with the last release.
    pub(super) async fn inject_and_heal(mut self, ticks: Duration) -> Result<(), Violation> {
        let deployment = self.run.deployment;
        let rollout_at = self.run.simulation.host.now() + ticks.mul_f64(self.rng.f64() * 0.8);
        let mut nemesis = self.nemesis();
        self.inject(&mut nemesis, ticks / 2, rollout_at).await?;
        match deployment.log {
            Log::Growing => {
                self.heal(&mut nemesis).await?;
                self.grow().await?;
                nemesis = self.nemesis();
            }
            Log::Server => {
                self.heal(&mut nemesis).await?;
                self.lose_tails().await?;
            }
            Log::One | Log::Raft | Log::Balanced => {}
        }
        self.inject(&mut nemesis, ticks / 2, rollout_at).await?;
        *deployment.rollout.lock() = Rollout::Complete;
        self.heal(&mut nemesis).await?;
        if deployment.world.has(Feature::Leases) && !deployment.is_single() && self.rng.bool() {
            contention::displace_holder(self.run, &mut self.rng).await;
        }
        deployment.world.mend();
        for machine in self.run.simulation.machines_in_use() {
            self.upgrade(machine).await;
        }
        if deployment.world.has(Feature::Releases) {
            let offset = deployment.world.history.lock().last_offset();
            deployment.view_excuses.lock().note_rollout(offset);
        }
        self.run.start_all().await?;
        if deployment.world.has(Feature::Releases) && self.rng.bool() {
            let machines = self.run.simulation.machines_in_use();
            let machine = &machines[self.rng.usize(..machines.len())];
            Box::pin(careless_release::deploy(self.run, machine)).await?;
        }
        Ok(())
    }

    fn nemesis(&mut self) -> Nemesis<'a> {
        let WorkloadRun { simulation, deployment } = self.run;
        let kinds = match Kinds::subset(&mut self.rng) {
            kinds if deployment.is_single() => kinds.without_peers(),
            kinds if deployment.log == Log::Server => kinds.without_data_loss(),
            kinds => kinds,
        };
        let ClusterSimulation { network, tuning, .. } = simulation;
        let (machines, seed) = (simulation.machines_in_use(), self.rng.u64(..));
        Nemesis::new(machines, network, tuning, kinds, Builds::default(), seed)
    }

    async fn inject(
        &mut self,
        nemesis: &mut Nemesis<'_>,
        time: Duration,
        rollout_at: Duration,
    ) -> Result<(), Violation> {
        let WorkloadRun { simulation, deployment } = self.run;
        let (host, until) = (&simulation.host, simulation.host.now() + time);
        while host.now() < until {
            host.advance(nemesis.pause()).await;
            let mut coverage = nemesis.inject(host.now()).await?;
            coverage.cluster.clock_steps += self.step_clocks();
            simulation.oracle.known.lock().coverage += coverage;
            self.disturb_files(nemesis).await;
            if deployment.world.has(Feature::Leases) && self.rng.u8(0..6) == 0 {
                contention::pause_holder(self.run, nemesis, &mut self.rng).await;
            }
            match self.rng.u8(0..10) {
                0 => deployment.world.broker.stop(),
                1..=5 => deployment.world.broker.resume(),
                _ => {}
            }
            if deployment.log == Log::Server {
                self.disturb_server();
            }
            self.disturb_bucket();
            if host.now() >= rollout_at {
                *deployment.rollout.lock() = Rollout::Mixed;
                let machines = simulation.machines_in_use();
                let machine = &machines[self.rng.usize(..machines.len())];
                if self.rng.u8(0..4) == 0 && nemesis.is_undisturbed(machine.number) {
                    self.upgrade(machine).await;
                }
            }
            simulation.oracle.verdict()?;
        }
        Ok(())
    }

    /// Sets some wall clocks, and each one that is too far off. Returns how many were set by chance.
    fn step_clocks(&mut self) -> u64 {
        let (now_ms, mut steps) = (self.run.simulation.host.wall_ms(), 0);
        for machine in self.run.simulation.machines_in_use() {
            let is_far_off = machine.host.wall_ms().abs_diff(now_ms) > SKEW_MAX_MS;
            if is_far_off || self.rng.u8(0..8) == 0 {
                steps += u64::from(!is_far_off);
                let ms = now_ms - SKEW_MAX_MS + self.rng.u64(..2 * SKEW_MAX_MS);
                machine.host.set_wall(Timestamp::from_millis(ms));
            }
        }
        steps
    }

    async fn disturb_files(&mut self, nemesis: &Nemesis<'_>) {
        let simulation = self.run.simulation;
        self.files.end_until(simulation.host.now());
        let machines = simulation.machines_in_use();
        let machine = &machines[self.rng.usize(..machines.len())];
        if self.rng.f64() < self.files_chance / 4.0 {
            self.files.damage_indexes(machine);
        }
        if self.rng.f64() < self.files_chance && nemesis.is_undisturbed(machine.number) {
            self.files.begin(machine);
            if self.rng.u8(0..4) == 0 {
                machine.end(false).await;
                machine.start(&simulation.tuning);
            }
        }
    }

    fn disturb_server(&mut self) {
        let server = &self.run.deployment.server;
        let name = NodeName::new(self.run.simulation.machines[self.rng.usize(..NODES)].name());
        match self.rng.u8(0..14) {
            0 => server.isolate_from_store(&name),
            1 => server.isolate_from_peers(&name),
            2 => server.stall_reads(&name),
            3 => server.set_faults(Faults::ALL),
            4..=5 => server.set_faults(Faults::default()),
            _ => server.heal(),
        }
    }

    fn disturb_bucket(&mut self) {
        let Some(bucket) = &self.run.deployment.bucket else { return };
        bucket.set_fault(match self.rng.u8(0..8) {
            0 => BucketFault::Outage,
            1..=2 => BucketFault::LostAnswers,
            3..=4 => BucketFault::LateWrites,
            _ => BucketFault::None,
        });
    }

    /// Restarts a node of the first release, in a run with releases.
    async fn upgrade(&self, machine: &Machine) {
        if self.run.world().has(Feature::Releases) && machine.release() == Release::First {
            machine.drain().await;
            machine.start(&self.run.simulation.tuning);
        }
    }

    async fn heal(&mut self, nemesis: &mut Nemesis<'_>) -> Result<(), Violation> {
        self.files.end().await;
        let server = &self.run.deployment.server;
        server.heal();
        server.set_faults(Faults::default());
        if let Some(bucket) = &self.run.deployment.bucket {
            bucket.set_fault(BucketFault::None);
        }
        self.run.simulation.heal(nemesis).await?;
        self.run.simulation.all_serve().await
    }

    /// Makes the single node the first member of a cluster, and waits until the others vote.
    async fn grow(&self) -> Result<(), Violation> {
        let simulation = self.run.simulation;
        simulation.machines[0].drain().await;
        self.run.deployment.has_grown.store(true, Ordering::Relaxed);
        self.run.start_all().await?;
        let all_vote = async {
            while !simulation.machines.iter().all(|machine| machine.voters() == NODES) {
                simulation.host.sleep(Duration::from_millis(10)).await;
            }
            Ok(())
        };
        let why = || format!("the new members do not vote: {}", simulation.describe());
        eventually(&*simulation.host, &simulation.oracle, all_vote, why).await
    }

    /// Makes the server lose records that all nodes have read, so that they must write them again.
    async fn lose_tails(&mut self) -> Result<(), Violation> {
        let WorkloadRun { simulation, deployment } = self.run;
        for _ in 0..2 {
            simulation.host.sleep(CALM).await;
            let Ends { first, last, .. } = deployment.server.ends();
            let lost = self.rng.usize(1..=8).min((last - first) as usize);
            deployment.server.lose_tail(deployment.repairable(lost));
            let repaired = async {
                while deployment.server.ends().last < last {
                    simulation.host.sleep(Duration::from_millis(10)).await;
                }
                Ok(())
            };
            let why = || format!("lost records are not written again: {}", simulation.describe());
            eventually(&*simulation.host, &simulation.oracle, repaired, why).await?;
            deployment.world.count(Case::LostTail, 1);
        }
        Ok(())
    }
}
