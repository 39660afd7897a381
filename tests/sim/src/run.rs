use std::sync::Arc;
use std::time::Duration;

use catga::prelude::*;
use catga_host::Host;
use catga_journal::Journal;
use catga_journal::failpoints::{self, Failpoint};
use catga_journal::observed;
use catga_testkit::disk::Counts;
use catga_testkit::{Trace, VirtualHost};
use catga_vocabulary::{Offset, ReadLevel};
use fastrand::Rng;
use tokio::sync::Mutex;

use crate::background::BackgroundClient;
use crate::busy_stream::BusyStreamClient;
use crate::client::{Client, LocalEndpoint};
use crate::faulty_service::{FaultyServiceClient, NodeDeliveries, Observations};
use crate::history::check_history;
use crate::invariants::{
    Evaluations, MeasuredNode, check_durable, check_no_duplicates, check_not_behind,
    check_resources, check_started,
};
use crate::late_retries::LateRetries;
use crate::monitor::Monitor;
use crate::nemesis::{ProcessEnd, inject_faults};
use crate::oracle::{Oracle, VIOLATION};
use crate::single_node::{self, JournalHandle};
use crate::tuning::Tuning;
use crate::{Coverage, Invariant, Log, Violation, applications, cluster, order_service};

/// Parameters of a run.
#[derive(Clone, Copy, Debug)]
pub struct Plan {
    /// The seed, which determines the whole run.
    pub seed: u64,
    /// Number of nodes.
    pub nodes: Nodes,
    /// Minimum simulated time in milliseconds.
    pub ticks: u64,
    /// Failpoint to activate.
    pub bug: Option<Failpoint>,
    /// Whether to keep the lines of the trace.
    pub lines: bool,
}

/// The nodes of a run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Nodes {
    /// A single node.
    One,
    /// A cluster of three nodes.
    #[default]
    Three,
    /// A Raft cluster that runs the sagas, the sends and the schedule of the workload in place of the order service.
    ThreeWithSagas,
    /// The nodes of a log, which run the features of the workload that the seed draws. It also draws a missing log.
    Workload(Option<Log>),
    /// Three applications that call each other. The seed draws which of them is a cluster.
    Applications,
    /// Up to 16 shards, their callers and a report. The seed draws which of them are clusters.
    Shards,
}

/// Result of a run.
#[derive(Clone, Debug)]
pub struct Run {
    /// Faults and requests of the run.
    pub coverage: Coverage,
    /// Hash of the trace: equal for equal parameters.
    pub trace: u64,
    /// Lines of the trace, if [`Plan::lines`] is set.
    pub lines: Vec<String>,
    /// The first violated invariant.
    pub violation: Option<Violation>,
    /// The last lines of the trace before the violation.
    pub trace_tail: Vec<String>,
}

impl Run {
    /// Number of trace lines reported with a violation.
    const TRACE_TAIL: usize = 24;

    pub(crate) fn of(coverage: Coverage, trace: &Trace, verdict: Result<(), Violation>) -> Self {
        let (violation, trace_tail) = (verdict.err(), Vec::new());
        Self { coverage, trace: trace.hash(), lines: trace.lines(), violation, trace_tail }
    }

    /// Adds the last of `lines` before the violation.
    fn with_trace_tail(mut self, lines: &[String]) -> Self {
        // The trace continues with the shutdown of the run.
        let is_violation = |line: &String| line.ends_with(VIOLATION);
        let end = lines.iter().position(is_violation).unwrap_or(lines.len());
        // Lines about received chunks are frequent and uninformative.
        let telling = lines[..end].iter().filter(|line| !line.contains(" chunks, "));
        let telling: Vec<_> = telling.cloned().collect();
        self.trace_tail = telling[telling.len().saturating_sub(Self::TRACE_TAIL)..].to_vec();
        self
    }
}

/// Simulates nodes.
///
/// A run that violates an invariant is repeated to collect its trace lines.
pub fn run(plan: Plan) -> Run {
    let first = run_once(plan);
    if first.violation.is_none() {
        return first;
    }
    let lines =
        if plan.lines { first.lines.clone() } else { run_once(Plan { lines: true, ..plan }).lines };
    first.with_trace_tail(&lines)
}

/// Like [`run`], but a violation comes without the last lines of the trace.
pub fn run_once(plan: Plan) -> Run {
    failpoints::activate(plan.bug);
    let run = match plan.nodes {
        Nodes::One => run_one(plan),
        Nodes::Applications | Nodes::Shards => applications::run(plan),
        Nodes::Three | Nodes::ThreeWithSagas | Nodes::Workload(_) => cluster::run(plan),
    };
    observed::observe(None);
    failpoints::activate(None);
    run
}

/// Simulates a single node through many restarts.
fn run_one(plan: Plan) -> Run {
    catga_testkit::run(plan.seed, async |host| {
        if plan.lines {
            host.trace().keep_lines();
        }
        let mut simulation = NodeSimulation::new(&host, plan.seed);
        observed::observe(Some(simulation.monitor.clone()));
        let verdict = simulation.run_processes(Duration::from_millis(plan.ticks)).await;
        if verdict.is_err() {
            host.trace().note(VIOLATION);
        }
        host.crash().await;
        simulation.report(verdict)
    })
}

/// How long the clients send requests in the last process, before the final checks.
const LAST_LOAD: Duration = Duration::from_millis(500);

struct NodeSimulation {
    host: Arc<VirtualHost>,
    rng: Rng,
    tuning: Tuning,
    oracle: Arc<Oracle>,
    clients: Vec<Arc<Mutex<Client>>>,
    observations: Arc<Observations>,
    faulty_client: Arc<Mutex<FaultyServiceClient>>,
    /// Present if idempotency keys expire soon.
    late_retries: Option<Arc<Mutex<LateRetries>>>,
    busy_stream: Arc<Mutex<BusyStreamClient>>,
    monitor: Arc<Monitor>,
    /// Last observed position of the journal.
    seen: Offset,
}

impl NodeSimulation {
    fn new(host: &Arc<VirtualHost>, seed: u64) -> Self {
        let mut rng = Rng::with_seed(seed ^ 0x5eed);
        let tuning = Tuning::draw(&mut rng);
        let oracle = Arc::new(Oracle::new(host.trace()));
        let client = |number| {
            let client = Client::new(number, &tuning, Arc::clone(&oracle), rng.u64(..));
            Arc::new(Mutex::new(client))
        };
        let clients = (0..tuning.clients).map(client).collect();
        host.disk().set_sync_time(tuning.sync_time.clone());
        host.disk().set_copy_on_write(tuning.copies_on_write);
        host.trace().note(format_args!("{tuning:?}"));
        let observations = Arc::<Observations>::default();
        let faulty_client =
            FaultyServiceClient::new(Arc::clone(&oracle), Arc::clone(&observations), rng.u64(..));
        let faulty_client = Arc::new(Mutex::new(faulty_client));
        let late_retries = tuning.key_retention.map(|retention| {
            let client = LateRetries::new(Arc::clone(&oracle), retention, rng.u64(..));
            Arc::new(Mutex::new(client))
        });
        let busy_stream = BusyStreamClient::new(Arc::clone(&oracle), rng.u64(..));
        let busy_stream = Arc::new(Mutex::new(busy_stream));
        let (monitor, host, seen) =
            (Monitor::new(&oracle, &tuning), Arc::clone(host), Offset::ZERO);
        Self {
            host,
            rng,
            tuning,
            oracle,
            clients,
            observations,
            faulty_client,
            late_retries,
            busy_stream,
            monitor,
            seen,
        }
    }

    async fn run_processes(&mut self, ticks: Duration) -> Result<(), Violation> {
        while self.host.now() < ticks {
            self.run_process().await?;
        }
        // All faults are over: the node must serve and answer every pending command.
        let (node, handle) = self.start().await?;
        self.start_clients(&node);
        self.host.advance(LAST_LOAD).await;
        self.oracle.stop_clients();
        for client in self.clients.clone() {
            client.lock().await.settle(&LocalEndpoint(&node), &*self.host).await?;
        }
        self.tuning.wait_for_key_expiry(&*self.host).await;
        self.faulty_client.lock().await.settle(&[LocalEndpoint(&node)], &*self.host).await?;
        self.check(&node, &handle).await?;
        self.faulty_client.lock().await.check_state(&LocalEndpoint(&node), &*self.host).await?;
        let bytes = self.tuning.checkpoint_turnover_bytes();
        self.faulty_client.lock().await.fill(&LocalEndpoint(&node), &*self.host, bytes).await?;
        let measured_node = MeasuredNode {
            name: node.name().to_string(),
            host: &self.host,
            node: node.clone(),
            tuning: &self.tuning,
            peers: 0,
            network: None,
        };
        check_resources(&[measured_node], &*self.host, &self.oracle).await?;
        self.oracle.verdict()?;
        node.shutdown().await;
        self.monitor.replay()?;
        let (node, handle) = self.start().await?;
        self.check(&node, &handle).await?;
        self.oracle.verdict()
    }

    /// Starts the process, checks its state, injects faults under load, and ends it.
    async fn run_process(&mut self) -> Result<(), Violation> {
        let (node, handle) = self.start().await?;
        self.check(&node, &handle).await?;
        self.start_clients(&node);
        let mut coverage = Coverage::default();
        let faults = self.host.disk().counts().faults;
        let injected =
            inject_faults(&self.host, &handle, &self.tuning, &mut self.rng, &mut coverage).await;
        self.oracle.known.lock().coverage += coverage;
        injected?;
        self.oracle.verdict()?;
        let end = ProcessEnd::draw(&mut self.rng);
        self.host.trace().note(format_args!("{end:?}"));
        self.oracle.known.lock().coverage.count(end);
        match end {
            ProcessEnd::PowerCut => self.host.power_cut().await,
            ProcessEnd::Kill => self.host.crash().await,
            ProcessEnd::Stop => {
                node.shutdown().await;
                if self.host.disk().counts().faults == faults {
                    self.observations.deliveries(single_node::NAME, NodeDeliveries::stopped);
                }
                self.host.crash().await;
            }
        }
        self.host.disk().heal();
        self.oracle.verdict()
    }

    /// Starts all clients. They run until the node ends or the oracle stops them.
    fn start_clients(&self, node: &Node) {
        for client in &self.clients {
            let (client, node) = (Arc::clone(client), node.clone());
            let host = Arc::clone(&self.host);
            let work = async move { client.lock().await.work(&node, &*host).await };
            drop(self.host.spawn("client", Box::pin(work)));
        }
        if let Some(late_retries) = &self.late_retries {
            self.start_background(late_retries, node);
        }
        self.start_background(&self.busy_stream, node);
        self.start_background(&self.faulty_client, node);
    }

    fn start_background<C: BackgroundClient>(&self, client: &Arc<Mutex<C>>, node: &Node) {
        let (client, node) = (Arc::clone(client), node.clone());
        let (host, oracle) = (Arc::clone(&self.host), Arc::clone(&self.oracle));
        let work = async move {
            let mut client = client.lock().await;
            while oracle.verdict().is_ok() && !oracle.clients_stopped() && node.is_running() {
                if let Err(violation) = client.step(&LocalEndpoint(&node), &*host).await {
                    return oracle.report_violation(violation);
                }
                client.pause(&*host).await;
            }
        };
        drop(self.host.spawn(C::NAME, Box::pin(work)));
    }

    async fn start(&mut self) -> Result<(Node, JournalHandle), Violation> {
        let start = single_node::start(self.host.clone(), &self.tuning, &self.observations).await;
        let failed = start.as_ref().err().map(ToString::to_string);
        check_started(&mut self.oracle.known.lock().coverage.evaluated, failed)?;
        let (node, handle) = start.expect("a failed start was reported as a violation");
        let progress = handle.log().progress().await;
        let coverage = &mut self.oracle.known.lock().coverage;
        coverage.from_checkpoint += u64::from(progress.snapshot.is_some());
        coverage.from_purged_log += u64::from(progress.purged.is_some());
        Ok((node, handle))
    }

    /// Checks that the node has each acknowledged order once and unchanged.
    async fn check(&mut self, node: &Node, handle: &JournalHandle) -> Result<(), Violation> {
        let fault = |fault: Fault| Invariant::Liveness.broken(fault.to_string());
        handle.head(ReadLevel::Linearizable).await.map_err(fault)?;
        let applied = handle.rolling_hash();
        check_not_behind(&mut self.oracle.known.lock(), self.seen, applied.0)?;
        self.monitor.observe_hash(|| "it".to_owned(), applied);
        self.seen = applied.0;
        for client in &self.clients {
            let name = client.lock().await.name().to_owned();
            let acknowledged = self.oracle.known.lock().acknowledged(&name);
            for shown in order_service::lists(node, &name, ReadLevel::Local).await.map_err(fault)? {
                let known = &mut self.oracle.known.lock();
                check_no_duplicates(known, &shown)?;
                check_durable(known, &acknowledged, &shown)?;
            }
        }
        let evaluated = &mut Evaluations::default();
        let judged = check_history(&**handle, evaluated).await;
        self.oracle.known.lock().coverage.evaluated += *evaluated;
        judged.unwrap_or_else(|fault| Err(Invariant::TotalOrder.broken(fault.to_string())))
    }

    fn report(&self, verdict: Result<(), Violation>) -> Run {
        let trace = self.host.trace();
        let mut coverage = self.oracle.known.lock().coverage;
        coverage.runs = 1;
        coverage.ticks = u64::try_from(self.host.now().as_millis()).unwrap_or(u64::MAX);
        let counts: Counts = self.host.disk().counts();
        coverage.take(&counts);
        coverage.keys_used_again = self.monitor.keys_used_again();
        coverage.evaluated += self.monitor.evaluated();
        coverage.add_observed(&self.observations.0.lock());
        Run::of(coverage, &trace, verdict)
    }
}
