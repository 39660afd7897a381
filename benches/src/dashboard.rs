//! What the dashboard costs three nodes: with no page open, with ten pages, and during a profile.
//!
//! The cases alternate, each on new nodes, and are compared with nodes that have no operator routes.

mod large;
mod operator;

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use anyhow::Result;
use harness::{Figures, Goal, Measurement, Options, Report, busy, take_turns_by};

use self::operator::Operator;
use crate::orders::PAYLOAD_BYTES;
use crate::process_cluster::{Backend, Load, NODES, ProcessCluster, Workload};

const CLIENTS: usize = 64;
const PAGES: usize = 10;

const WITHOUT: &str = "no-operator-routes";
const NO_PAGE: &str = "no-page";
const TEN_PAGES: &str = "ten-pages";
const PROFILE: &str = "profile";

/// Each case, with the percentage of the throughput that it may cost.
const LOSSES_MAX: [(&str, f64); 3] = [(NO_PAGE, 1.0), (TEN_PAGES, 3.0), (PROFILE, 10.0)];

/// The time between two polls of a page.
const POLL: Duration = Duration::from_secs(2);

/// What the views Overview and Performance ask for. A page here asks for all of it at each poll.
const VIEWS: [&[&str]; 2] = [
    &[
        "nodes",
        "advice",
        "series?seconds=3600&points=120&changes=true&select=commands&select=faults&select=latency:part\
         &select=sagas:part&select=lag:subject",
    ],
    &[
        "nodes",
        "advice",
        "profile",
        "hot-streams",
        "slow?limit=20",
        "series?seconds=600&points=2&select=commands:subject&select=time:subject&select=latency:subject:part\
         &select=stage:subject:part",
    ],
];

/// Runs the benchmark.
pub(crate) fn run(options: &Options) -> Result<()> {
    let before = busy()?;
    // A full round includes one sample of the series.
    let load = Load { work: Workload::Write, clients: CLIENTS, ms: options.pick(3000, 10_000) };
    let measurements = [WITHOUT, NO_PAGE, TEN_PAGES, PROFILE].map(|case| Measurement {
        case: case.to_owned(),
        subject: "catga",
        settings: "",
        clients: Some(CLIENTS),
        round: Box::new(move || round(case, load)),
    });
    let mut rows = take_turns_by(options, options.pick(3, 9), measurements.into(), |_, _| true)?;
    let (large, note) = large::run(options)?;
    rows.extend(large);
    let notes = vec![
        "Closed loop in the leader's process. Half of the pages show Overview and half Performance, spread over the \
         nodes. A loss below the spread of its rounds is noise."
            .to_owned(),
        note,
        before,
    ];
    let payload_bytes = Some(PAYLOAD_BYTES);
    let mut report = Report { bench: "dashboard", payload_bytes, rows, goals: Vec::new(), notes };
    let ops = |case| report.row(case, "catga", Some(CLIENTS))?.figures.ops_per_s;
    let goals = LOSSES_MAX.into_iter().filter_map(|(case, most)| {
        let loss = 100.0 * (1.0 - ops(case)? / ops(WITHOUT)?);
        Some(Goal::at_most(case, "catga", "% lost", loss, most).clients(CLIENTS))
    });
    report.goals = goals.collect();
    report.publish()
}

fn round(case: &str, load: Load) -> Result<Figures> {
    let backend = Backend { no_operator_routes: case == WITHOUT, ..Backend::default() };
    let mut cluster = ProcessCluster::start_on(backend)?;
    let leader = cluster.leader()?;
    // The nodes serve by the end of this.
    cluster.load(leader, Load { ms: 500, ..load })?;
    let operator = |number: usize| {
        anyhow::Ok(Operator {
            address: cluster.address(number),
            token: cluster.admin_token(number)?,
        })
    };
    if case == PROFILE {
        operator(leader)?.ask("POST", "profile?seconds=30")?;
    }
    let pages = (0..PAGES).filter(|_| case == TEN_PAGES).map(|page| operator(page % NODES));
    let (pages, is_over) = (pages.collect::<Result<Vec<_>>>()?, &AtomicBool::new(false));
    thread::scope(|scope| {
        let pages = pages.iter().enumerate();
        let pages =
            Vec::from_iter(pages.map(|(page, it)| scope.spawn(move || poll(it, page, is_over))));
        let figures = cluster.load(leader, load);
        is_over.store(true, Ordering::Relaxed);
        pages.into_iter().try_for_each(|page| page.join().expect("a page does not panic"))?;
        figures
    })
}

/// Asks what the page number `page` shows, until the round is over.
fn poll(operator: &Operator, page: usize, is_over: &AtomicBool) -> Result<()> {
    thread::sleep(POLL * page as u32 / PAGES as u32);
    while !is_over.load(Ordering::Relaxed) {
        VIEWS[page % VIEWS.len()].iter().try_for_each(|path| operator.ask("GET", path))?;
        thread::sleep(POLL);
    }
    Ok(())
}
