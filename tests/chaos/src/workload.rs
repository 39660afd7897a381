//! Owns the runs of a service that uses sagas, a table, forgetting and compaction, on any backend. A [`Workload`] goes in;
//! an [`Outcome`] or a [`Violation`](crate::Violation) comes out.
//!
//! Three processes run the [`tills`], with history segments so small that they are sealed and compacted within seconds.
//! [`customers`] place orders, while [`faults`] strike the nodes and their [`servers`]. A [`soak`] has no faults: it
//! measures the same nodes under millions of orders of a lighter service.
//! The number of an order decides its outcome, so the [`audit`] knows each total.

mod audit;
pub(crate) mod counts;
mod customers;
mod faults;
mod full_disks;
mod lost_tails;
pub(crate) mod node;
mod servers;
mod slow_disks;
pub(crate) mod soak;
mod tills;

use std::collections::BTreeMap;
use std::fmt;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result};
use catga_crash_test::harness::{Patience, is_verdict, violation};
use catga_fleet::{ServerOptions, free_port};

use self::customers::Customers;
use self::servers::Servers;
use self::soak::Soak;
use self::soak::growth::Growth;
use crate::disk::{self, Disk};
use crate::nodes::Nodes;

const NODES: usize = 3;

/// Enough for the orders of an hour with faults.
const DISK_BYTES: u64 = 1 << 30;

/// How long the nodes may take for anything that must happen, from the end of a fault.
const PATIENCE: Patience = Patience::secs(120);

/// Where the nodes keep their journal.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Backend {
    /// On their own disks
    Raft,
    /// In JetStream, on three servers
    Nats,
    /// In PostgreSQL with a synchronous standby, together with the table
    Postgres,
    /// In Redis; the nodes are connected by NATS
    Redis,
    /// In a replica set of three MongoDB servers; the nodes are connected by NATS
    Mongodb,
}

impl fmt::Display for Backend {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&format!("{self:?}").to_lowercase())
    }
}

/// What a run does to the nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Trial {
    /// Injects faults. Each customer places up to two orders a second.
    Faults,
    /// Measures what grows, without faults. Each customer orders again as soon as it has an answer.
    Soak(Soak),
}

/// Parameters of a run of the workload.
#[derive(Clone, Debug)]
pub struct Workload {
    /// The program of the nodes, which calls [`serve_node`](crate::serve_node) for the option `--node`.
    pub program: PathBuf,
    /// The directory of the run, which must not exist.
    pub dir: PathBuf,
    /// Where the journal is.
    pub backend: Backend,
    /// Faults, or a soak.
    pub trial: Trial,
    /// The number of customers.
    pub clients: usize,
    /// The size of a history segment.
    pub segment_bytes: u64,
    /// The duration of the trial, unless it is a soak with a number of orders.
    pub lasts: Duration,
    /// The seed of the faults.
    pub seed: u64,
    /// Rates one order twice, or adds one to a soak, which the audit must report.
    pub lie: bool,
}

/// How often each thing has happened in a run. A fault that is possible and did not happen has the count 0.
pub type Happened = BTreeMap<String, u64>;

/// The result of a run whose audit has passed.
#[derive(Clone, Debug, Default)]
pub struct Outcome {
    /// The counts of orders, compactions and faults.
    pub happened: Happened,
    /// The faults that this machine does not allow, each with the reason.
    pub left_out: BTreeMap<&'static str, String>,
    /// How each resource of each node has grown. Only a soak measures that.
    pub growth: Vec<Growth>,
    /// About how many orders were left when forgetting stalled after a soak. Any such order fails it.
    pub unforgotten: u32,
}

impl Workload {
    /// Runs the workload and checks the result. The logs stay in its directory, and the data does if the run fails.
    ///
    /// # Errors
    /// A [`Violation`](crate::Violation), or a failure of the harness.
    ///
    /// # Cancel safety
    /// Dropping the future stops the run without a verdict.
    pub async fn run(&self) -> Result<Outcome> {
        fs::create_dir_all(&self.dir).with_context(|| format!("make {}", self.dir.display()))?;
        disk::claim(&self.dir).context("claim the directory")?;
        let mut servers = Servers::start(self.backend)?;
        let mut nodes = self.start_nodes(&servers).await?;
        let checked = self.run_on(&mut nodes, &mut servers).await;
        // The exit of a node is the cause of any other error.
        let checked = nodes.processes.check_running().map_err(Into::into).and(checked);
        let outcome = match checked {
            Err(error) if is_verdict(&error) => return Err(violation(format!("{error:#}"))),
            checked => checked?,
        };
        if outcome.unforgotten == 0 && outcome.growth.iter().all(Growth::is_allowed) {
            nodes.discard();
        }
        Ok(outcome)
    }

    async fn start_nodes(&self, servers: &Servers) -> Result<Nodes> {
        let first = free_port(NODES);
        let mut variables = servers.variables();
        variables.push(("RUST_LOG", "warn,catga_journal=info,catga_tape::cuts=debug".to_owned()));
        variables.push((node::BANK, self.bank().display().to_string()));
        if self.backend == Backend::Raft {
            let members = (first..).take(NODES).map(|port| format!("http://127.0.0.1:{port}"));
            variables.push(("CLUSTER_MEMBERS", members.collect::<Vec<_>>().join(",")));
        }
        let trial = match self.trial {
            Trial::Faults => "--workload".to_owned(),
            Trial::Soak(soak) => {
                // Otherwise glibc keeps freed buffers in many arenas, which would hide a small leak.
                variables.push(("MALLOC_ARENA_MAX", "2".to_owned()));
                variables.push(("MALLOC_MMAP_THRESHOLD_", "131072".to_owned()));
                format!("--soak {} --leak {}", soak.load, soak.leak_bytes)
            }
        };
        let segment = self.segment_bytes >> 10;
        let arguments = format!("{trial} --node --over {} --segment-kib {segment}", self.backend);
        let options = ServerOptions::cluster_of(NODES, &self.program, &self.dir);
        let options = options.into_iter().map(|mut node| {
            node.variables.clone_from(&variables);
            node.arguments(arguments.split(' '))
        });
        let disk = |at: &Path| match self.trial {
            Trial::Faults => Disk::of_size(at, DISK_BYTES),
            Trial::Soak(_) => Err("a soak needs none".to_owned()),
        };
        Ok(Nodes::start(options.collect(), first, disk).await?)
    }

    /// The file of [`Tills::bank`](tills::Tills::bank).
    fn bank(&self) -> PathBuf {
        self.dir.join("bank.txt")
    }

    async fn run_on(&self, nodes: &mut Nodes, servers: &mut Servers) -> Result<Outcome> {
        let mut customers = Customers::start(self, &nodes.processes.addresses());
        let mut outcome = match self.trial {
            Trial::Faults => self.inject_faults(nodes, servers, &mut customers).await?,
            Trial::Soak(soak) => soak.measure(self, nodes, &mut customers).await?,
        };
        let orders = customers.finish().await?;
        outcome.happened.insert("orders".into(), orders.into());
        if self.trial != Trial::Faults {
            outcome.unforgotten = soak::wait_until_forgotten(nodes, orders).await?;
        }
        audit::run(self, nodes, orders).await?;
        Ok(outcome)
    }

    async fn inject_faults(
        &self,
        nodes: &mut Nodes,
        servers: &mut Servers,
        customers: &mut Customers,
    ) -> Result<Outcome> {
        // So even the shortest run has forgotten events and compacted segments.
        PATIENCE
            .wait_while(async || {
                customers.check()?;
                nodes.processes.check_running()?;
                Ok((nodes.compactions() == 0).then(|| "a node has compacted no segment".to_owned()))
            })
            .await?;
        let before = nodes.compactions();
        let mut outcome = faults::inject(self, nodes, servers, customers).await?;
        outcome.happened.insert("compactions".into(), nodes.compactions() - before);
        if self.backend != Backend::Raft {
            let cuts = nodes.logged("cut the log").zip(nodes.logged("cannot cut the log"));
            outcome
                .happened
                .insert("cuts of the log".into(), cuts.map(|(all, failed)| all - failed).sum());
        }
        Ok(outcome)
    }
}
