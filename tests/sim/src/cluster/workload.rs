//! A run of the [workload](crate::workload). It owns the order of the phases: load under faults, completion, a downtime
//! of all nodes, and a restore. After each of the last three, the invariants are checked. At the end, all tables are lost.

mod backups;
mod bucket;
mod careless_release;
mod contention;
mod deployment;
mod disturbance;
mod exports;
mod file_faults;
mod inspection;
mod listings;
mod load;
mod view_excuses;

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use catga_host::Host;
use catga_testkit::network::NameService;
use fastrand::Rng;
use futures_util::FutureExt;
use futures_util::future::{Either, join_all, select};

pub(super) use self::deployment::{Deployment, RESTORED};
use self::disturbance::Disturbance;
use self::file_faults::FileFaults;
use self::inspection::{Inspection, Phase};
use self::load::Answers;
use super::machine::Machine;
use super::{ClusterSimulation, Endpoints};
use crate::client::Endpoint;
use crate::invariants::eventually;
use crate::workload::coverage::Case;
use crate::workload::features::{Feature, Features};
use crate::workload::fulfilment::client::FulfilmentClient;
use crate::workload::operator;
use crate::workload::world::World;
use crate::{Log, Violation};

/// How often the operator looks at the nodes.
const VISIT_INTERVAL: Duration = Duration::from_millis(250);

/// Longer than work may take to complete, so a timer of this length is late unless it counts the downtime.
const DOWNTIME: Duration = Duration::from_secs(40);

/// What a campaign of the workload covers.
#[derive(Clone, Copy)]
pub(super) struct Scope<'a> {
    pub(super) logs: &'a [Log],
    /// The features of each run; `None` lets the seed draw them.
    pub(super) features: Option<Features>,
}

impl ClusterSimulation {
    pub(super) async fn run_workload(
        &mut self,
        scope: Scope<'_>,
        ticks: Duration,
    ) -> Result<(), Violation> {
        let mut rng = self.rng.fork();
        let log = scope.logs[rng.usize(..scope.logs.len())];
        let features = scope.features.unwrap_or_else(|| Features::draw(&mut rng));
        self.host.trace().note(format_args!("{log:?} with {features:?}"));
        // Frequent checkpoints and permanently slow name servers would dominate the run time.
        self.tuning.checkpoint_interval *= 8;
        self.tuning.names = NameService::Healthy;
        self.network.set_name_service(self.tuning.names);
        let world = World::new(features, &self.host, &self.oracle);
        self.monitor.keep_history(Arc::clone(&world.history));
        if world.has(Feature::Leases) {
            self.monitor.follow_leases(Arc::clone(&world.holdings));
        }
        if world.has(Feature::Accounts) && rng.bool() {
            // The state of the largest projection grows to about 100 bytes.
            self.monitor.lower_thresholds(rng.usize(1..48), rng.usize(16..64));
        }
        let deployment = Arc::new(Deployment::new(log, world, 4096 << rng.u32(0..=3)));
        for machine in &*self.machines {
            machine.deploy(&deployment);
        }
        let run = WorkloadRun { simulation: self, deployment: &deployment };
        let verdict = Box::pin(run.run(ticks, &mut rng)).await;
        if verdict.is_ok() {
            // A machine counts what its process has done when that ends.
            run.power_off().await;
        }
        let wanted = scope.features.unwrap_or_else(|| Feature::ALL.into_iter().collect());
        self.oracle.known.lock().coverage.workload.end_run(log, wanted, scope.logs);
        verdict
    }
}

#[derive(Clone, Copy)]
struct WorkloadRun<'a> {
    simulation: &'a ClusterSimulation,
    deployment: &'a Deployment,
}

impl<'a> WorkloadRun<'a> {
    fn world(self) -> &'a Arc<World> {
        &self.deployment.world
    }

    fn nodes(self) -> Endpoints<'a> {
        Endpoints { machines: &self.simulation.machines, host: &self.simulation.host }
    }

    /// Starts the nodes that do not run, and waits until all serve.
    async fn start_all(self) -> Result<(), Violation> {
        for machine in self.simulation.machines_in_use() {
            machine.start(&self.simulation.tuning);
        }
        self.simulation.all_serve().await
    }

    async fn power_off(self) {
        for machine in self.simulation.machines_in_use() {
            machine.end(true).await;
        }
    }

    async fn run(self, ticks: Duration, rng: &mut Rng) -> Result<(), Violation> {
        self.start_all().await?;
        let mut load = Box::pin(load::send(self, ticks, rng.fork()).map(Ok)).fuse();
        let mut faults = Box::pin(Disturbance::new(self, rng.fork()).inject_and_heal(ticks));
        let answers = match select(&mut faults, &mut load).await {
            Either::Left((healed, _)) => healed.map(|()| None)?,
            Either::Right((answers, _)) => faults.await.and(answers).map(Some)?,
        };
        let checks = async {
            let answers = match answers {
                Some(answers) => answers,
                None => self.wait_for_answers(load).await?,
            };
            self.check_phases(&answers, rng).await
        };
        select(Box::pin(checks), pin!(self.operate())).await.factor_first().0
    }

    /// Lets the operator visit all nodes, for ever.
    async fn operate(self) -> Result<(), Violation> {
        loop {
            self.simulation.host.sleep(VISIT_INTERVAL).await;
            let nodes = self.nodes().all();
            let visit = |node| operator::visit(node, Arc::clone(self.world()));
            join_all(nodes.iter().map(|node| node.call(visit))).await;
        }
    }

    async fn wait_for_answers<T>(
        self,
        answers: impl Future<Output = Result<T, Violation>>,
    ) -> Result<T, Violation> {
        let ClusterSimulation { host, oracle, .. } = self.simulation;
        let why = || "a request has no answer".to_owned();
        match eventually(&**host, oracle, answers, why).await {
            Err(violation) => {
                let open = inspection::open_work_or_finding(self, Phase::Healed).await.err();
                let what = format!("{}; {}", violation.what, open.unwrap_or_default());
                Err(Violation { what, ..violation })
            }
            answered => answered,
        }
    }

    async fn check_phases(self, answers: &Answers, rng: &mut Rng) -> Result<(), Violation> {
        Box::pin(Inspection { run: self, answers, phase: Phase::Healed }.check()).await?;
        self.complete_views(answers, Phase::Healed).await?;
        if self.deployment.log == Log::Server {
            self.world().count(Case::CutLog, usize::from(self.deployment.server.ends().first > 1));
        }
        let has_timer = self.world().has(Feature::Sends);
        if has_timer {
            self.wait_for_answers(FulfilmentClient(self.nodes()).arm_for(DOWNTIME).map(Ok)).await?;
            self.world().count(Case::Downtime, 1);
        }
        self.power_off().await;
        self.deployment.bucket.as_ref().inspect(|bucket| bucket.note_restart());
        self.simulation.host.sleep(if has_timer { DOWNTIME } else { Duration::ZERO }).await;
        self.start_and_inspect(answers, Phase::Restarted, rng.fork()).await?;
        self.simulation.monitor.replay()?;
        self.simulation.monitor.check_cost()?;
        if self.world().has(Feature::Backups) {
            let restored = backups::restore_one(self, &answers.backups, rng).await?;
            self.start_and_inspect(answers, restored, rng.fork()).await?;
        }
        let has = |feature| self.world().has(feature);
        // With releases, I19 excuses each view that lacks forgotten events.
        if has(Feature::Tables) && has(Feature::Forgetting) && !has(Feature::Releases) {
            self.lose_tables(answers).await?;
        }
        Ok(())
    }

    /// Starts all nodes with empty databases. No member then has a table to fetch, so each must name what it lacks.
    async fn lose_tables(self, answers: &Answers) -> Result<(), Violation> {
        self.power_off().await;
        self.simulation.machines_in_use().iter().for_each(Machine::lose_tables);
        self.start_all().await?;
        Box::pin(Inspection { run: self, answers, phase: Phase::TablesLost }.check()).await
    }

    async fn start_and_inspect(
        self,
        answers: &Answers,
        phase: Phase,
        rng: Rng,
    ) -> Result<(), Violation> {
        let was_disturbed = FileFaults::new(self, rng).disturb_starts().await;
        if let (Phase::Restored { machine: restored, .. }, true) = (phase, was_disturbed) {
            let mut excuses = self.deployment.view_excuses.lock();
            let numbers = self.simulation.machines_in_use().iter().map(|machine| machine.number);
            numbers.filter(|it| *it != restored).for_each(|it| excuses.note_disturbed_join(it));
        }
        self.start_all().await?;
        let inspect = || Box::pin(Inspection { run: self, answers, phase }.check());
        // Members that look for a view of which none has a proven copy start too late to confirm the clock.
        let seeks_views = !self.deployment.view_excuses.lock().is_empty()
            || self.world().has_retried_rows.load(Ordering::Relaxed);
        let may_be_late = was_disturbed || seeks_views;
        match inspect().await {
            // No leader has recorded the downtime, so timers take their whole time.
            Err(late) if may_be_late && late.what.contains("finding downtime-not-counted") => {
                self.deployment.has_lost_downtime.store(true, Ordering::Relaxed);
                inspect().await
            }
            inspected => inspected,
        }?;
        self.complete_views(answers, phase).await
    }

    /// Restarts each node that has failed to fetch a view, as the manual says. Its views must then be complete.
    async fn complete_views(self, answers: &Answers, phase: Phase) -> Result<(), Violation> {
        let curable = self.deployment.view_excuses.lock().curable();
        let mut has_restarted = false;
        for number in curable {
            let machine = &self.simulation.machines[number];
            let findings = machine.node().map(|node| node.health().findings).unwrap_or_default();
            if findings.iter().any(|finding| finding.code == "view-incomplete") {
                machine.host.trace().note("restarts to fetch its views");
                machine.drain().await;
                self.start_all().await?;
                has_restarted = true;
            }
            self.deployment.view_excuses.lock().note_cured(number);
        }
        if has_restarted {
            Box::pin(Inspection { run: self, answers, phase }.check()).await?;
        }
        Ok(())
    }
}
