//! Measures the nodes while customers place orders at the [`kiosk`] as fast as they are answered.
//!
//! A [`sample`] of each node is taken several times a second, and [`growth`] is judged per order. So the number of
//! orders decides how small a leak a soak finds, and its duration does not.

pub(crate) mod growth;
pub(super) mod heap;
pub(super) mod kiosk;
mod sample;

use std::fmt;
use std::fs::File;
use std::io::Write;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use catga_cli::client::{Call, Client};
use catga_crash_test::harness::linearizable;

use self::growth::Growth;
use self::sample::{Resource, Sample};
use super::customers::Customers;
use super::tills::is_cancelled;
use super::tills::records::{Stage, Totals};
use super::{NODES, Outcome, PATIENCE, Workload};
use crate::nodes::Nodes;

/// Even the shortest soak has a sample for each tenth of its course.
const SAMPLES_MIN: usize = 10;

/// Parameters of a soak.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Soak {
    /// What an order is.
    pub load: Load,
    /// The soak ends after at least this many orders. Without a number, it ends after [`Workload::lasts`].
    pub orders: Option<u32>,
    /// The leader leaks this many bytes of heap with each order, which the soak must report.
    pub leak_bytes: usize,
}

/// What an order of a soak is. Each has an idempotency key, and ends a stream that is then forgotten.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Load {
    /// Five million commands with a transaction
    Orders,
    /// Two million sagas with an external step, a timer, and a command or a compensation
    Sagas,
}

impl Load {
    /// The number of orders in a full soak.
    pub fn full_count(self) -> u32 {
        match self {
            Self::Orders => 5_000_000,
            Self::Sagas => 2_000_000,
        }
    }

    /// Returns true if the order is rejected and compensated.
    pub(super) fn cancels(self, order: u32) -> bool {
        self == Self::Sagas && is_cancelled(order)
    }
}

impl fmt::Display for Load {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&format!("{self:?}").to_lowercase())
    }
}

impl Soak {
    /// Samples the nodes until the soak ends. The samples are also written to `samples.csv` in the directory of `plan`.
    pub(super) async fn measure(
        self,
        plan: &Workload,
        nodes: &mut Nodes,
        customers: &mut Customers,
    ) -> Result<Outcome> {
        let mut file = File::create(plan.dir.join("samples.csv")).context("create samples.csv")?;
        writeln!(file, "node,seconds,orders,{}", Resource::ALL.map(Resource::name).join(","))?;
        let began = Instant::now();
        let is_over = |orders: u32| match self.orders {
            Some(count) => orders >= count,
            None => began.elapsed() >= plan.lasts,
        };
        let mut samples = [const { Vec::new() }; NODES];
        let mut orders = 0;
        while !is_over(orders) || samples[0].len() < SAMPLES_MIN {
            // The wait polls, and so also keeps the samples apart.
            customers.wait_for_new_order(nodes).await?;
            orders = customers.completed();
            let seconds = began.elapsed().as_secs();
            for (node, samples) in nodes.processes.all().iter().zip(&mut samples) {
                let name = &node.options().node;
                let pid = node.pid().with_context(|| format!("{name} does not run"))?;
                let mut client = Client::new(vec![node.address()]);
                let heap = PATIENCE.read(&mut client, &Call::get("/heap")).await?;
                let sample = Sample::take(pid, &node.options().dir, heap, orders);
                let sample = sample.with_context(|| format!("measure {name}"))?;
                let used = sample.used.map(|used| used.to_string()).join(",");
                writeln!(file, "{name},{seconds},{orders},{used}")?;
                samples.push(sample);
            }
        }

        let mut outcome = Outcome::default();
        for (node, samples) in nodes.processes.all().iter().zip(&samples) {
            let name = &node.options().node;
            let judge =
                |resource| Growth::of(name, resource, samples, self.load, plan.segment_bytes);
            outcome.growth.extend(Resource::ALL.map(judge));
        }
        let seconds = began.elapsed().as_secs();
        let forgotten = count_forgotten(nodes, orders).await?;
        outcome.happened.insert("seconds".into(), seconds);
        outcome.happened.insert("forgotten under load".into(), forgotten.into());
        outcome.happened.insert("compactions".into(), nodes.compactions());
        Ok(outcome)
    }

    /// Describes each node whose totals are not those of `orders`.
    pub(super) async fn check_totals(self, nodes: &Nodes, orders: u32) -> Result<Vec<String>> {
        let mut expected = Totals::default();
        for order in 0..orders {
            let end = if self.load.cancels(order) { Stage::Cancelled } else { Stage::Shipped };
            expected.add(Stage::Opened, order);
            expected.add(end, order);
        }
        let call = linearizable(Call::get("/totals"));
        let mut wrong = Vec::new();
        for node in nodes.processes.all() {
            let found: Totals =
                PATIENCE.read(&mut Client::new(vec![node.address()]), &call).await?;
            if found != expected {
                let name = &node.options().node;
                wrong.push(format!("the view of {name} has {found:?} in place of {expected:?}"));
            }
        }
        Ok(wrong)
    }
}

/// Waits until all `orders` are forgotten, and returns how many are left if forgetting stalls.
///
/// A backlog is no failure. The leader forgets 256 streams in one commit, while the 512 clients of a soak have an order
/// each under way. So forgetting falls behind while they take all cores, and catches up afterwards.
pub(super) async fn wait_until_forgotten(nodes: &Nodes, orders: u32) -> Result<u32> {
    let mut least_left = orders;
    let mut advanced_at = Instant::now();
    loop {
        let left = orders - count_forgotten(nodes, orders).await?;
        if left < least_left {
            least_left = left;
            advanced_at = Instant::now();
        }
        if left == 0 || advanced_at.elapsed() > PATIENCE.limit() {
            return Ok(left);
        }
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
}

/// Estimates by bisection how many of the first `orders` are forgotten. Orders are forgotten in the sequence of their
/// ends, which is nearly that of their numbers.
async fn count_forgotten(nodes: &Nodes, orders: u32) -> Result<u32> {
    let mut client = Client::new(nodes.processes.addresses());
    let mut unknown = 0..orders;
    while !unknown.is_empty() {
        let order = unknown.start.midpoint(unknown.end);
        if PATIENCE.read(&mut client, &Call::get(format!("/forgotten/{order}"))).await? {
            unknown.start = order + 1;
        } else {
            unknown.end = order;
        }
    }
    Ok(unknown.start)
}
