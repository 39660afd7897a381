//! Simulates a cluster of three nodes, each on its own machine, with a network between them.
//!
//! Clients send to any node and try another one when it does not answer, while the [`Nemesis`]
//! injects faults and a [`Monitor`] observes all nodes. After the faults, the cluster must serve,
//! every node must show all acknowledged orders within its resource bounds, and all must shut down.

mod builds;
mod corruption;
mod endpoint;
mod final_checks;
mod machine;
mod nemesis;
mod replacement;
mod workload;

use std::sync::Arc;
use std::time::Duration;

use catga_host::Host;
use catga_journal::observed;
use catga_testkit::VirtualHost;
use catga_testkit::network::SimNetwork;
use fastrand::Rng;
use tokio::sync::Mutex;

use self::builds::Builds;
pub(crate) use self::endpoint::Endpoints;
use self::machine::Machine;
use self::nemesis::{Kinds, Nemesis};
use self::workload::Scope;
use crate::background::BackgroundClient;
use crate::busy_stream::BusyStreamClient;
use crate::client::Client;
use crate::faulty_service::{FaultyServiceClient, Observations};
use crate::invariants::eventually;
use crate::late_retries::LateRetries;
use crate::monitor::Monitor;
use crate::oracle::{Oracle, VIOLATION};
use crate::run::{Nodes, Plan, Run};
use crate::tuning::Tuning;
use crate::workload::features::Features;
use crate::{Coverage, Log, Violation};

const NODES: usize = 3;

pub(crate) fn run(plan: Plan) -> Run {
    catga_testkit::run(plan.seed, async |host| {
        if plan.lines {
            host.trace().keep_lines();
        }
        let mut simulation = ClusterSimulation::new(&host, plan);
        observed::observe(Some(simulation.monitor.clone()));
        let ticks = Duration::from_millis(plan.ticks);
        let verdict = match plan.nodes {
            Nodes::ThreeWithSagas => {
                let scope = Scope { logs: &[Log::Raft], features: Some(Features::of_sagas()) };
                simulation.run_workload(scope, ticks).await
            }
            Nodes::Workload(log) => {
                let logs = if log.is_some() { log.as_slice() } else { &Log::ALL };
                simulation.run_workload(Scope { logs, features: None }, ticks).await
            }
            _ => simulation.run_ticks(ticks).await,
        };
        if verdict.is_err() {
            host.trace().note(VIOLATION);
        }
        for machine in &*simulation.machines {
            machine.host.crash().await;
        }
        host.crash().await;
        simulation.report(verdict)
    })
}

struct ClusterSimulation {
    host: Arc<VirtualHost>,
    network: SimNetwork,
    machines: Arc<[Machine]>,
    rng: Rng,
    tuning: Tuning,
    oracle: Arc<Oracle>,
    clients: Vec<Arc<Mutex<Client>>>,
    observations: Arc<Observations>,
    faulty_client: Arc<Mutex<FaultyServiceClient>>,
    monitor: Arc<Monitor>,
}

impl ClusterSimulation {
    fn new(host: &Arc<VirtualHost>, plan: Plan) -> Self {
        let mut rng = Rng::with_seed(plan.seed ^ 0x7472_696f);
        let mut tuning = Tuning::draw(&mut rng);
        // The clients of the workload retry for as long as the faults last.
        tuning.key_retention = tuning.key_retention.filter(|_| plan.nodes == Nodes::Three);
        if plan.nodes != Nodes::Three {
            // All indexes of the workload have only a few kilobytes.
            tuning.unsaved_index_bytes = Some(1 << rng.clone().fork().u32(0..=11));
        }
        host.trace().note(format_args!("{tuning:?}"));
        let network = SimNetwork::new(rng.u64(..), host.trace());
        network.set_name_service(tuning.names);
        let observations = Arc::<Observations>::default();
        let machine = |number| Machine::new(number, rng.u64(..), &network, &tuning, &observations);
        let machines: Arc<[Machine]> = (0..NODES).map(machine).collect();
        let oracle = Arc::new(Oracle::new(host.trace()));
        let client = |number| {
            let client = Client::new(number, &tuning, Arc::clone(&oracle), rng.u64(..));
            Arc::new(Mutex::new(client))
        };
        let clients = (0..tuning.clients).map(client).collect();
        let faulty_client =
            FaultyServiceClient::new(Arc::clone(&oracle), Arc::clone(&observations), rng.u64(..));
        let faulty_client = Arc::new(Mutex::new(faulty_client));
        let monitor = Monitor::new(&oracle, &tuning);
        let host = Arc::clone(host);
        Self {
            host,
            network,
            machines,
            rng,
            tuning,
            oracle,
            clients,
            observations,
            faulty_client,
            monitor,
        }
    }

    async fn run_ticks(&mut self, ticks: Duration) -> Result<(), Violation> {
        let builds = Builds::draw(&mut self.rng, ticks);
        for machine in &*self.machines {
            machine.build(builds.version(machine.number));
            machine.start(&self.tuning);
        }
        let watching = self.monitor();
        self.start_clients();
        self.start_background_clients();
        // Faults usually start once the cluster serves, sometimes during its bootstrap.
        if self.rng.u8(0..4) > 0 {
            self.all_serve().await?;
        }
        let seed = self.rng.u64(..);
        let mut nemesis =
            Nemesis::new(&self.machines, &self.network, &self.tuning, Kinds::all(), builds, seed);
        while self.host.now() < ticks && self.oracle.verdict().is_ok() {
            self.host.advance(nemesis.pause()).await;
            let coverage = nemesis.inject(self.host.now()).await?;
            self.oracle.known.lock().coverage += coverage;
        }
        self.oracle.verdict()?;
        let served = match nemesis.heal_core().await {
            Some(excluded) => self.check_majority_serves(excluded).await?,
            None => Vec::new(),
        };
        self.heal(&mut nemesis).await?;
        if nemesis.builds.finishes {
            nemesis.upgrade_all().await;
        }
        let builds = nemesis.builds;
        self.clients.extend(served.into_iter().map(|client| Arc::new(Mutex::new(client))));
        self.oracle.verdict()?;
        self.settle().await?;
        self.check_state().await?;
        self.check_engine_version(&builds).await?;
        self.check_idle().await?;
        // All acknowledged data must survive a power cut of all nodes.
        for machine in &*self.machines {
            machine.end(true).await;
        }
        for machine in &*self.machines {
            machine.start(&self.tuning);
        }
        self.check_state().await?;
        self.check_shutdown().await?;
        watching.abort();
        self.oracle.verdict()
    }

    /// Ends all faults, and completes the replacement of a member.
    async fn heal(&self, nemesis: &mut Nemesis<'_>) -> Result<(), Violation> {
        nemesis.end().await;
        nemesis.expose_corruption().await;
        let replaced = async {
            let mut coverage = Coverage::default();
            while !nemesis.replace(self.host.now(), &mut coverage).await? {
                self.host.sleep(Duration::from_millis(5)).await;
            }
            self.oracle.known.lock().coverage += coverage;
            Ok(())
        };
        let why = || {
            let ended: Vec<_> = self.machines.iter().filter_map(Machine::why_ended).collect();
            format!("the replacement of a member does not complete; ended: {ended:?}")
        };
        eventually(&*self.host, &self.oracle, replaced, why).await
    }

    /// Samples all nodes every millisecond.
    fn monitor(&self) -> catga_host::Task {
        let (machines, monitor) = (Arc::clone(&self.machines), Arc::clone(&self.monitor));
        let host = Arc::clone(&self.host);
        let observing = async move {
            loop {
                for machine in &*machines {
                    machine.report_to(&monitor);
                }
                host.sleep(Duration::from_millis(1)).await;
            }
        };
        self.host.spawn("monitor", Box::pin(observing))
    }

    fn start_clients(&mut self) {
        for client in &self.clients {
            let (client, machines) = (Arc::clone(client), Arc::clone(&self.machines));
            let (oracle, host) = (Arc::clone(&self.oracle), Arc::clone(&self.host));
            let mut rng = self.rng.fork();
            let work = async move {
                while oracle.verdict().is_ok() && !oracle.clients_stopped() {
                    let machine = &machines[rng.usize(..NODES)];
                    let mut client = client.lock().await;
                    match machine.endpoint(&host) {
                        Some(endpoint) => {
                            if let Err(violation) = client.step(&endpoint).await {
                                return oracle.report_violation(violation);
                            }
                            client.pause(&*host).await;
                        }
                        None => host.sleep(Duration::from_millis(rng.u64(1..10))).await,
                    }
                }
            };
            drop(self.host.spawn("client", Box::pin(work)));
        }
    }

    fn start_background_clients(&mut self) {
        let rng = self.rng.fork();
        self.start_background(rng, Arc::clone(&self.faulty_client));
        // Late retries need keys that expire soon.
        if let Some(retention) = self.tuning.key_retention {
            let mut rng = self.rng.fork();
            let client = LateRetries::new(Arc::clone(&self.oracle), retention, rng.u64(..));
            self.start_background(rng, Arc::new(Mutex::new(client)));
        }
        let mut rng = self.rng.fork();
        let client = BusyStreamClient::new(Arc::clone(&self.oracle), rng.u64(..));
        self.start_background(rng, Arc::new(Mutex::new(client)));
    }

    /// Starts a client that picks a random node for each step.
    fn start_background<C: BackgroundClient>(&self, mut rng: Rng, client: Arc<Mutex<C>>) {
        let (machines, host) = (Arc::clone(&self.machines), Arc::clone(&self.host));
        let oracle = Arc::clone(&self.oracle);
        let work = async move {
            while oracle.verdict().is_ok() && !oracle.clients_stopped() {
                let mut client = client.lock().await;
                if let Some(endpoint) = machines[rng.usize(..NODES)].endpoint(&host)
                    && let Err(violation) = client.step(&endpoint, &*host).await
                {
                    return oracle.report_violation(violation);
                }
                client.pause(&*host).await;
            }
        };
        drop(self.host.spawn(C::NAME, Box::pin(work)));
    }

    /// Checks that two healthy nodes serve whatever happens to the third (I14), and returns the
    /// clients that they served.
    async fn check_majority_serves(&self, excluded: usize) -> Result<Vec<Client>, Violation> {
        let core: Vec<usize> = (0..NODES).filter(|number| *number != excluded).collect();
        let serve = async {
            let mut clients = Vec::new();
            for number in core {
                let oracle = Arc::clone(&self.oracle);
                let mut client = Client::new(1_000 + number as u64, &self.tuning, oracle, 1);
                loop {
                    self.oracle.verdict()?;
                    self.machines[number].check_start()?;
                    if let Some(endpoint) = self.machines[number].endpoint(&self.host)
                        && client.create_order(&endpoint).await?
                    {
                        break;
                    }
                    self.host.sleep(Duration::from_millis(10)).await;
                }
                clients.push(client);
            }
            Ok(clients)
        };
        let why = || {
            format!(
                "the other nodes do not serve without node{}: {}",
                excluded + 1,
                self.describe()
            )
        };
        let served = eventually(&*self.host, &self.oracle, serve, why).await;
        self.oracle.known.lock().coverage.cluster.cores += 1;
        served
    }

    /// The machines that have a node: the first alone, while that is a single node.
    fn machines_in_use(&self) -> &[Machine] {
        &self.machines[..if self.machines[0].is_single() { 1 } else { NODES }]
    }

    fn describe(&self) -> String {
        let states: Vec<_> = self.machines_in_use().iter().map(Machine::describe).collect();
        states.join("; ")
    }

    async fn all_serve(&self) -> Result<(), Violation> {
        let serve = async {
            while !self.machines_in_use().iter().all(Machine::serves) {
                self.oracle.verdict()?;
                for machine in &*self.machines {
                    machine.renew_if_trimmed(&self.tuning).await;
                    machine.supervise(&self.tuning).await?;
                }
                self.host.sleep(Duration::from_millis(10)).await;
            }
            Ok(())
        };
        let why = || format!("some nodes do not serve: {}", self.describe());
        eventually(&*self.host, &self.oracle, serve, why).await
    }

    fn report(&self, verdict: Result<(), Violation>) -> Run {
        let trace = self.host.trace();
        let mut coverage: Coverage = self.oracle.known.lock().coverage;
        coverage.runs = 1;
        coverage.ticks = u64::try_from(self.host.now().as_millis()).unwrap_or(u64::MAX);
        for machine in &*self.machines {
            coverage.take(&machine.host.disk().counts());
            machine.count(&mut coverage);
        }
        coverage.cluster.leaders = self.monitor.leaders();
        coverage.keys_used_again = self.monitor.keys_used_again();
        coverage.evaluated += self.monitor.evaluated();
        coverage.add_observed(&self.observations.0.lock());
        Run::of(coverage, &trace, verdict)
    }
}
