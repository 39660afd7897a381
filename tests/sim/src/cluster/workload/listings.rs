//! Reads the [lists of accounts](crate::workload::lists) page by page, and checks each page against the history.

use std::time::Duration;

use catga_host::Host;
use fastrand::Rng;
use futures_util::future::join_all;

use super::WorkloadRun;
use super::inspection::ask;
use crate::cluster::machine::Machine;
use crate::invariants::{ListCheck, OpenAccounts};
use crate::workload::coverage::Case;
use crate::workload::features::Feature;
use crate::workload::lists::Listing;
use crate::{Invariant, Violation};

/// The average time between two moments at which all nodes are asked during the faults.
const INTERVAL_MS: u64 = 300;

/// The drawn listings that an inspection reads beside the whole indexes.
const DRAWN_LISTINGS: usize = 2;

/// Begins a listing on each node at some moments within `ticks`. Half of the listings go to another node for each page.
pub(super) async fn check_during_faults(run: WorkloadRun<'_>, ticks: Duration, mut rng: Rng) {
    if !run.world().has(Feature::Indexes) {
        return;
    }
    let moments = (0..ticks.as_millis() as u64 / INTERVAL_MS).map(|_| {
        let mut rng = rng.fork();
        Box::pin(async move {
            run.world().host.sleep(ticks.mul_f64(rng.f64())).await;
            let machines = run.simulation.machines_in_use();
            join_all(machines.iter().map(|first| check_from(run, first, rng.fork()))).await;
        })
    });
    join_all(moments).await;
}

async fn check_from(run: WorkloadRun<'_>, first: &Machine, mut rng: Rng) {
    let mut route = vec![first];
    if rng.bool() {
        route
            .extend(run.simulation.machines_in_use().iter().filter(|it| it.number != first.number));
    }
    // During the faults, a node may fail to answer.
    match check_pages(run, Listing::draw(&mut rng), &route).await {
        Ok(Ok(())) => run.world().count(Case::ListDuringFaults, 1),
        Ok(Err(violation)) => run.simulation.oracle.report_violation(violation),
        Err(_) => {}
    }
}

/// Checks all entries of both indexes on `machine`, and some selections. Fails with the reason if its node does not
/// answer.
pub(super) async fn check_all(
    run: WorkloadRun<'_>,
    machine: &Machine,
) -> Result<Result<(), Violation>, String> {
    let mut rng = Rng::with_seed(run.world().host.random());
    let mut listings = Vec::from(Listing::of_whole_indexes(rng.u32(2..=5)));
    listings.extend((0..DRAWN_LISTINGS).map(|_| Listing::draw(&mut rng)));
    for listing in listings {
        if let Err(violation) = check_pages(run, listing, &[machine]).await? {
            return Ok(Err(violation));
        }
    }
    Ok(Ok(()))
}

/// Reads all pages of `listing`, from the machines of `route` in turn.
async fn check_pages(
    run: WorkloadRun<'_>,
    listing: Listing,
    route: &[&Machine],
) -> Result<Result<(), Violation>, String> {
    let world = run.world();
    let mut check = ListCheck::new(listing);
    let mut cursor = None;
    for machine in route.iter().cycle() {
        let after = cursor.take();
        let is_continued = after.is_some();
        let answer = ask(run, machine, move |node| listing.ask(node, after)).await?;

        let moments = OpenAccounts::during(&world.history.lock(), &answer.applied);
        world.oracle.known.lock().coverage.evaluated.count(Invariant::Views);
        if let Err(violation) = check.check(&answer, &moments) {
            let what = format!("on {}, {}", machine.name(), violation.what);
            return Ok(Err(Violation { what, ..violation }));
        }
        world.count(Case::ListedAccount, answer.listed.page.items.len());
        world.count(Case::ContinuedList, usize::from(is_continued));

        cursor = answer.listed.page.next;
        if cursor.is_none() {
            break;
        }
    }
    Ok(Ok(()))
}
