//! Starts the tasks that contend for leases, pauses holders, and says what keeps the leases from coming to rest.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use catga::prelude::*;
use catga_host::Host;
use fastrand::Rng;

use super::WorkloadRun;
use super::inspection::ask;
use crate::cluster::machine::Machine;
use crate::cluster::nemesis::Nemesis;
use crate::invariants::{Claimed, HOLDER_PREFIX};
use crate::workload::coverage::Case;
use crate::workload::features::Feature;
use crate::workload::leases::{Contender, NAMES, SINGLETONS};

/// The lease that only a paused holder and its rivals want, so that it is usually free.
const SPARE: &str = "spare";

/// Runs `contender` in the process of `machine`, if its node serves.
pub(super) fn start(run: WorkloadRun<'_>, machine: &Machine, contender: Contender) {
    if let Some(node) = machine.node() {
        let task = contender.run(node, Arc::clone(run.world()));
        drop(machine.host.spawn("contender", Box::pin(task)));
    }
}

/// Lets each node wait for each lease.
pub(super) fn start_everywhere(run: WorkloadRun<'_>) {
    for machine in run.simulation.machines_in_use() {
        for name in NAMES {
            start(run, machine, Contender::patient(name, Duration::ZERO));
        }
    }
}

/// Pauses a process at about the time of a grant, often for longer than its lease, for which the others then wait.
pub(super) async fn pause_holder(run: WorkloadRun<'_>, nemesis: &mut Nemesis<'_>, rng: &mut Rng) {
    let (host, machines) = (&run.simulation.host, run.simulation.machines_in_use());
    let holder = &machines[rng.usize(..machines.len())];
    if !nemesis.is_undisturbed(holder.number) {
        return;
    }
    let lease_time = run.world().lease_time(holder.number);
    start(run, holder, Contender::patient(SPARE, lease_time));
    host.sleep(Duration::from_millis(rng.u64(0..16))).await;
    let ms = lease_time.as_millis() as u64;
    if rng.bool() {
        // A response arrives late, and no renewal follows.
        holder.host.pause();
        host.sleep(Duration::from_millis(rng.u64(ms / 4..3 * ms / 4))).await;
        holder.host.resume();
        host.sleep(Duration::from_millis(rng.u64(0..30))).await;
    }
    nemesis.suspend(holder.number, host.now(), ms / 2..2 * ms);
    run.world().count(Case::PausedHolder, 1);
    for rival in machines.iter().filter(|it| it.number != holder.number) {
        start(run, rival, Contender::patient(SPARE, lease_time / 2));
    }
}

/// Pauses a holder until a rival has its lease, so that it resumes before it has seen that. Among other faults, the
/// rivals seldom have a quorum for that long.
pub(super) async fn displace_holder(run: WorkloadRun<'_>, rng: &mut Rng) {
    let (host, machines) = (&run.simulation.host, run.simulation.machines_in_use());
    let holder = &machines[rng.usize(..machines.len())];
    let (lease_time, name) = (run.world().lease_time(holder.number), holder.name());
    let wait_for_grant = async |is_holder: bool| {
        let until = host.now() + 3 * lease_time;
        let has_it = |claim: &Claimed| (claim.node == name) == is_holder && claim.holds(SPARE);
        while host.now() < until && !run.world().holdings.claims().iter().any(has_it) {
            host.sleep(Duration::from_millis(10)).await;
        }
    };
    start(run, holder, Contender::patient(SPARE, lease_time));
    wait_for_grant(true).await;
    holder.host.pause();
    for rival in machines.iter().filter(|it| it.number != holder.number) {
        start(run, rival, Contender::patient(SPARE, lease_time / 2));
    }
    wait_for_grant(false).await;
    holder.host.resume();
}

/// Fails unless all contenders have ended, each singleton runs, and all nodes have only the records of the singletons.
pub(super) async fn pending_leases(run: WorkloadRun<'_>) -> Result<(), String> {
    let claims = run.world().holdings.claims();
    if let Some(claim) = claims.iter().find(|it| !SINGLETONS.contains(&&*it.name)) {
        return Err(format!("{claim:?} has not ended"));
    }
    let mut running = BTreeSet::new();
    for name in SINGLETONS.into_iter().filter(|_| run.world().has(Feature::Singletons)) {
        let runs: Vec<_> = claims.iter().filter(|it| it.name == name).collect();
        match &runs[..] {
            [only] if only.holds(name) => {
                let token = only.lease.as_ref().map(catga::Lease::token);
                running.insert((only.name.clone(), only.node.clone(), token));
            }
            _ => return Err(format!("the singleton `{name}` has the runs {runs:?}")),
        }
    }
    // They have clones of the leases.
    drop(claims);
    let holders = running.iter().map(|(_, node, _)| node).collect::<BTreeSet<_>>().len();
    for machine in run.simulation.machines_in_use() {
        let journal = machine.journal().ok_or_else(|| machine.describe())?;
        let records = async move |node: Node| {
            let listed = node.leases("", 100).await?.items;
            Ok((listed, journal.records(HOLDER_PREFIX, HOLDER_PREFIX, 100).await?.records.len()))
        };
        let (listed, recorded) = ask(run, machine, records).await?;
        let listed: BTreeSet<_> =
            listed.into_iter().map(|it| (it.name, it.node, Some(it.token))).collect();
        if listed != running || recorded != holders {
            let name = machine.name();
            return Err(format!(
                "{name} has {recorded} holders of {listed:?}; held are {running:?}"
            ));
        }
    }
    Ok(())
}
