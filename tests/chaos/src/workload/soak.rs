//! Owns the measurements of a soak. Running nodes go in; the [`Growth`] of each of their resources comes out.
//!
//! A [`sample`] is taken after a number of orders, and [`growth`] is judged per order. Its fixed allowances would
//! hide a leak among few orders, so a soak on a slow machine has no verdict.

pub(crate) mod growth;
pub(super) mod heap;
pub(super) mod leak;
mod sample;

use std::fs::File;
use std::io::Write;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use catga_cli::client::{Call, Client};

use self::growth::Growth;
use self::sample::{Resource, Sample};
use super::customers::{Customers, SOAK_INTERVAL, read};
use super::nodes::{NODES, Nodes};
use super::{Workload, wait_until};

/// The fewest orders between two samples.
const SAMPLE_ORDERS: u32 = 16;

/// Even the shortest soak has two samples in each quarter.
const SAMPLES_MIN: usize = 8;

/// Samples the nodes for the duration of `plan`. The samples are also written to `samples.csv` in its directory.
pub(super) async fn measure(
    plan: &Workload,
    nodes: &mut Nodes,
    customers: &mut Customers,
) -> Result<Vec<Growth>> {
    let mut file = File::create(plan.dir.join("samples.csv")).context("create samples.csv")?;
    writeln!(file, "node,seconds,orders,{}", Resource::ALL.map(Resource::name).join(","))?;
    let (began, mut samples, mut orders) = (Instant::now(), [const { Vec::new() }; NODES], 0);
    while began.elapsed() < plan.lasts || samples[0].len() < SAMPLES_MIN {
        wait_until(async || {
            customers.check()?;
            nodes.processes.check_running()?;
            let is_due = customers.completed() >= orders + SAMPLE_ORDERS;
            Ok((!is_due).then(|| format!("few orders have followed the first {orders}")))
        })
        .await?;
        orders = customers.completed();
        for (node, samples) in nodes.processes.all().iter().zip(&mut samples) {
            let (name, seconds) = (&node.options().node, began.elapsed().as_secs());
            let pid = node.pid().with_context(|| format!("{name} does not run"))?;
            let heap = read(&mut Client::new(vec![node.address()]), &Call::get("/heap")).await?;
            let sample = Sample::take(pid, &node.options().dir, heap, orders);
            let sample = sample.with_context(|| format!("measure {name}"))?;
            let used = sample.used.map(|used| used.to_string()).join(",");
            writeln!(file, "{name},{seconds},{orders},{used}")?;
            samples.push(sample);
        }
    }
    let nodes = nodes.processes.all().iter().zip(&samples);
    let growth = nodes.flat_map(|(node, samples)| {
        Resource::ALL.map(|it| Growth::of(&node.options().node, it, samples, plan.segment_bytes))
    });
    Ok(growth.collect())
}

/// Fails unless `orders` are at least half of those that the customers try to place while a soak `lasts`.
pub(super) fn check_load(orders: u32, lasts: Duration) -> Result<()> {
    let intended = lasts.div_duration_f64(SOAK_INTERVAL) as u64;
    ensure!(
        u64::from(orders) * 2 >= intended,
        "only {orders} of {intended} orders were placed, and a verdict needs half of them: \
         use a faster machine or more clients"
    );
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_verdict_needs_half_of_the_intended_orders() {
        let hour = Duration::from_secs(3600);
        assert!(check_load(57_600, hour).is_ok());
        let error = check_load(57_599, hour).expect_err("too few");
        assert!(error.to_string().starts_with("only 57599 of 115200 orders"), "{error}");
    }
}
