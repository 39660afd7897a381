//! Sagas: their steps beside plain commands and Restate, sleeping sagas, timers, deleted pointers, and the driver alone.
//! Also the schedules of handlers, which wait as sleeping sagas do.

mod deleted;
mod driver;
mod goals;
mod restate;
pub(crate) mod schedules;
pub(crate) mod service;
mod sleepers;
mod steps;
mod timers;

use anyhow::{Result, ensure};
use harness::{Options, Report, busy};

use crate::orders::PAYLOAD_BYTES;

const IN_PROCESS: &str = "steps/in-process";
const HTTP: &str = "steps/http";
const CLUSTER: &str = "steps/cluster";
const SLEEP: &str = "sleep";
const TIMER_IDLE: &str = "timer/idle";
const TIMER_BUSY: &str = "timer/busy";
const DRIVER: &str = "driver";
const DELETED: &str = "deleted";
const SCHEDULES: &str = "schedules";
const CASES: [&str; 9] =
    [IN_PROCESS, HTTP, CLUSTER, SLEEP, TIMER_IDLE, TIMER_BUSY, DRIVER, DELETED, SCHEDULES];

const CLIENTS: [usize; 3] = [1, 64, 256];

/// Runs the benchmark.
pub(crate) fn run(options: &Options) -> Result<()> {
    for case in &options.cases {
        ensure!(
            CASES.contains(&&**case),
            "there is no case `{case}`; choose from {}",
            CASES.join(", ")
        );
    }
    if options.wants("restate") && CLIENTS.iter().any(|it| options.wants_case(HTTP, Some(*it))) {
        // Fails before anything is measured.
        restate::install()?;
    }
    let mut report = Report {
        bench: "saga",
        payload_bytes: Some(PAYLOAD_BYTES),
        rows: Vec::new(),
        goals: Vec::new(),
        notes: vec![busy()?],
    };
    // The sleepers and the deleted pointers come last, since the disk may be busy after them.
    for part in [driver::run, timers::run, steps::run, schedules::run, sleepers::run, deleted::run]
    {
        let (rows, note) = part(options)?;
        report.notes.extend((!rows.is_empty()).then_some(note));
        report.rows.extend(rows);
    }
    report.goals = goals::goals(&report);
    report.publish()
}

/// Returns a size for this run. A debug build only shows that the benchmark works.
fn size(options: &Options, [debug, quick, full]: [u64; 3]) -> u64 {
    if cfg!(debug_assertions) { debug } else { options.pick(quick, full) }
}
