//! Owns the runs of a shop that uses sagas, a table, forgetting and compaction, on any backend. A [`Workload`] goes in;
//! an [`Outcome`] or a [`Violation`] comes out.
//!
//! Three processes run the [`shop`], with history segments so small that they are sealed and compacted within seconds.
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
mod nodes;
mod servers;
mod shop;
mod slow_disks;
pub(crate) mod soak;

use std::collections::BTreeMap;
use std::fmt;
use std::fs;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use catga_fleet::ServerError;

use self::customers::Customers;
use self::nodes::Nodes;
use self::servers::Servers;
use self::soak::Soak;
use self::soak::growth::Growth;
use crate::disk;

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

/// Parameters of a run of the shop.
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

/// The error of a run in which the nodes did wrong. Any other error is a failure of the harness.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct Violation(String);

impl Workload {
    /// Runs the workload and checks the result. The logs stay in its directory, and the data does if the run fails.
    ///
    /// # Errors
    /// A [`Violation`], or a failure of the harness.
    ///
    /// # Cancel safety
    /// Dropping the future stops the run without a verdict.
    pub async fn run(&self) -> Result<Outcome> {
        fs::create_dir_all(&self.dir).with_context(|| format!("make {}", self.dir.display()))?;
        disk::claim(&self.dir).context("claim the directory")?;
        let mut servers = Servers::start(self.backend)?;
        let mut nodes = Nodes::start(self, &servers).await?;
        let checked = self.run_on(&mut nodes, &mut servers).await;
        // The exit of a node is the cause of any other error.
        let checked = nodes.processes.check_running().map_err(Into::into).and(checked);
        let outcome = checked.map_err(|error| match error.downcast_ref() {
            None | Some(ServerError::Io { .. }) => error,
            Some(_) => Violation(format!("{error:#}")).into(),
        })?;
        if outcome.unforgotten == 0 && outcome.growth.iter().all(Growth::is_allowed) {
            nodes.discard();
        }
        Ok(outcome)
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
        wait_until(async || {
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

/// How long the nodes may take for anything that must happen, from the end of a fault.
const PATIENCE: Duration = Duration::from_secs(120);

/// Waits until `lacks` describes nothing. If that takes too long, its last description is the violation.
async fn wait_until(mut lacks: impl AsyncFnMut() -> Result<Option<String>>) -> Result<()> {
    let since = Instant::now();
    while let Some(what) = lacks().await? {
        if since.elapsed() > PATIENCE {
            return Err(Violation(format!("after {PATIENCE:?}, {what}")).into());
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    Ok(())
}
