//! The time until another node holds a lease whose holder is killed at the worst moment: just after a renewal.

use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use catga::Limits;
use harness::{Figures, Goal, Options, Report, Row, progress};
use rustix::process::Signal;

use super::phase::SETTLED;
use crate::process_cluster::{Backend, ControlRequest, NODES, ProcessCluster};

/// The explanation of the rows.
pub(crate) const NOTE: &str = "lease-leader, lease-follower: from SIGKILL of a lease's holder, which leads or follows, \
                               just after a renewal, until another node has acquired the lease.";

/// How much longer than its time a lease may take to pass on.
const ALLOWANCE: Duration = Duration::from_secs(1);

/// Adds the rows and the goals of the journal `name`. `start` returns its servers, if any, and the nodes' options.
pub(crate) fn measure<S>(
    options: &Options,
    name: &str,
    start: impl Fn() -> Result<(S, Backend)>,
    report: &mut Report,
) -> Result<()> {
    let (lease_time, times, settings) = options.pick(
        (Duration::from_secs(2), 2, "lease time 2 s"),
        (Limits::default().lease_time, 3, "default lease time"),
    );
    for (role, after_leader) in [("leader", 0), ("follower", 1)] {
        let case = format!("lease-{role}/{name}");
        if !options.wants("catga") || !options.wants_case(&case, None) {
            continue;
        }
        let progress_bar = progress(times as u64).with_message(case.clone());
        let (_servers, backend) = start()?;
        let mut cluster = ProcessCluster::start_with_lease_time(backend, lease_time)?;
        let mut us = Vec::new();
        for _ in 0..times {
            let took = kill_holder(&mut cluster, after_leader).with_context(|| case.clone())?;
            us.push(took.as_secs_f64() * 1e6);
            progress_bar.inc(1);
        }
        progress_bar.finish_and_clear();
        us.sort_by(f64::total_cmp);
        let (median, longest) = (us[times / 2], us[times - 1]);
        let limit = (lease_time + ALLOWANCE).as_secs_f64() * 1e3;
        report.goals.push(Goal::at_most(&case, "catga", "ms at most", longest / 1e3, limit));
        report.rows.push(Row {
            case,
            subject: "catga",
            clients: None,
            figures: Figures { p50_us: Some(median), max_us: Some(longest), ..Figures::default() },
            rounds: times,
            spread: (longest - us[0]) / median,
            settings,
        });
    }
    Ok(())
}

/// Gives the lease to the node that is `after_leader` places after the leader, kills that node, and restarts it.
fn kill_holder(cluster: &mut ProcessCluster, after_leader: usize) -> Result<Duration> {
    thread::sleep(SETTLED);
    let holder = (cluster.leader()? + after_leader) % NODES;
    let heir = (holder + 1) % NODES;
    let former: u64 = cluster.node(holder).ask(&ControlRequest::HoldLease)?;
    let killed_at = Instant::now();
    cluster.node(holder).signal(Signal::KILL)?;
    let token: u64 = cluster.node(heir).ask(&ControlRequest::TakeLease)?;
    let took = killed_at.elapsed();
    ensure!(token > former, "the token {token} has followed the token {former}");
    cluster.restart(holder)?;
    cluster.leader()?;
    Ok(took)
}
