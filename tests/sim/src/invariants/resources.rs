//! I15: a node's resource usage is bounded. Without load and faults, its tasks, open files,
//! connections, tables and disk space stay within bounds that follow from its configuration, and
//! are constant.
//!
//! *Source.* TigerBeetle's limit on every queue and loop; slow leaks that only soak tests of etcd
//! and NATS showed. *Observed:* tasks by name and closed connections on the simulated machine, open
//! files and bytes on its disk, and the node's own gauges ([`Node::held`](catga::Node::held)). Each
//! value is the minimum of many samples, because background work is always in progress. *When:* at
//! the end, on every node: all values must be within their bounds and equal in two consecutive
//! intervals.

mod measure;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use catga_host::{Host, timeout};

pub(crate) use self::measure::MeasuredNode;

use super::Invariant;
use crate::Violation;
use crate::oracle::Oracle;

/// Length of a measurement interval, and the time between two samples.
const INTERVAL: Duration = Duration::from_millis(600);
const SAMPLE_INTERVAL: Duration = Duration::from_millis(15);

/// Pause between two intervals.
const QUIET: Duration = Duration::from_secs(1);

/// Time limit for the values to settle, including delayed writes.
const REST_WAIT: Duration = Duration::from_secs(30);

/// Gauges by name.
type Measured = BTreeMap<String, Gauge>;

/// A value and its upper bound.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Gauge {
    pub(super) count: u64,
    pub(super) most: u64,
}

/// Checks that the resource usage of all nodes is bounded and constant.
pub(crate) async fn check_resources(
    measured: &[MeasuredNode<'_>],
    host: &dyn Host,
    oracle: &Oracle,
) -> Result<(), Violation> {
    let mut why = String::new();
    let comes_to_rest = async {
        let mut before = sample_minima(measured, host).await;
        loop {
            host.sleep(QUIET).await;
            let now = sample_minima(measured, host).await;
            let evaluated = &mut oracle.known.lock().coverage.evaluated;
            now.values().for_each(|_| evaluated.count(Invariant::Resources));
            match over(&now).or_else(|| changed(&before, &now)) {
                Some(still) => why = still,
                None => return now,
            }
            before = now;
        }
    };
    let rested = timeout(host, REST_WAIT, comes_to_rest).await;
    match rested {
        Ok(_) => Ok(()),
        Err(_) => Err(Invariant::Resources.broken(why)),
    }
}

/// Returns the first gauge over its bound.
fn over(measured: &Measured) -> Option<String> {
    let (name, Gauge { count, most }) = measured.iter().find(|(_, it)| it.count > it.most)?;
    Some(format!("{name}: {count} exceeds the limit of {most}"))
}

/// Returns the first gauge that changed while the nodes were idle.
fn changed(before: &Measured, now: &Measured) -> Option<String> {
    let names: BTreeSet<_> = before.keys().chain(now.keys()).collect();
    let count = |measured: &Measured, name| measured.get(name).map_or(0, |it: &Gauge| it.count);
    names.into_iter().find_map(|name| {
        let (before, now) = (count(before, name), count(now, name));
        let what = || format!("{name} changed from {before} to {now} on an idle node");
        (before != now).then(what)
    })
}

/// Returns the minimum of each gauge in one interval.
async fn sample_minima(measured: &[MeasuredNode<'_>], host: &dyn Host) -> Measured {
    let end = host.now() + INTERVAL;
    let mut minima = measure_all(measured);
    while host.now() < end {
        host.sleep(SAMPLE_INTERVAL).await;
        let now = measure_all(measured);
        // A missing gauge counts as zero.
        minima.retain(|name, _| now.contains_key(name));
        for (name, low) in &mut minima {
            low.count = low.count.min(now[name].count);
        }
    }
    minima
}

fn measure_all(measured: &[MeasuredNode<'_>]) -> Measured {
    measured.iter().flat_map(MeasuredNode::measure).collect()
}
