//! Commands, queries and ephemeral events in one process, without recording.
//!
//! Both subjects run the same [`work`]: `catga` dispatches to it, and `direct` calls it. An operation of
//! a case `-x100` consists of a hundred calls, and of `-x10` of ten.

mod cases;
mod catga;
mod direct;
mod goals;
mod mediator;
mod messages;
mod work;
mod wrapped;

use std::rc::Rc;
use std::time::Duration;
use std::vec;

use anyhow::Result;
use harness::{Figures, Measurement, Options, Report, take_turns};
use tokio::runtime::{Builder, Runtime};

use self::cases::{Batch, CASES, batches};

/// Minimum number of calls per batch, so that entering the runtime is negligible.
const BATCH_CALLS: u64 = 1000;

/// A subject with its cases, in the order of [`CASES`].
struct Subject {
    name: &'static str,
    batches: vec::IntoIter<Batch>,
}

/// Runs the benchmark.
pub(crate) fn run(options: &Options) -> Result<()> {
    let runtime = Rc::new(Builder::new_current_thread().enable_all().build()?);
    let time = Duration::from_millis(options.pick(40, 200));
    let mut measurements = measurements(time, subjects(&runtime)?);
    measurements.extend(wrapped::batches(&runtime)?.map(|(case, settings, mut batch)| {
        Measurement {
            case: case.to_owned(),
            subject: "catga",
            settings,
            clients: None,
            round: Box::new(move || Ok(round(&mut batch, BATCH_CALLS, time))),
        }
    }));
    let rows = take_turns(options, options.pick(3, 5), measurements)?;
    let goals = goals::of(&rows);
    let report = Report {
        bench: "local",
        payload_bytes: None,
        rows,
        goals,
        notes: vec![
            "One operation of a case -x100 is a hundred calls, of -x10 ten; one thread.".to_owned(),
        ],
    };
    report.publish()
}

fn subjects(runtime: &Rc<Runtime>) -> Result<Vec<Subject>> {
    let _context = runtime.enter();
    Ok(vec![
        Subject { name: "catga", batches: batches(runtime, catga::start(runtime)?).into_iter() },
        Subject { name: "direct", batches: batches(runtime, direct::Direct).into_iter() },
    ])
}

/// Returns one measurement per case and subject, grouped by case.
fn measurements(time: Duration, mut subjects: Vec<Subject>) -> Vec<Measurement<'static>> {
    let mut measurements = Vec::new();
    for case in CASES {
        for subject in &mut subjects {
            let mut batch = subject.batches.next().expect("a subject has a batch for each case");
            let ops = BATCH_CALLS / case.calls;
            measurements.push(Measurement {
                case: case.name.to_owned(),
                subject: subject.name,
                settings: "",
                clients: None,
                round: Box::new(move || Ok(round(&mut batch, ops, time))),
            });
        }
    }
    measurements
}

/// Runs batches of `ops` operations for `time`. Returns the median batch, because other processes
/// only ever slow batches down.
fn round(batch: &mut Batch, ops: u64, time: Duration) -> Figures {
    batch(ops, false);
    let allocated = batch(ops, true).allocated;
    let (mut total, mut took) = (Duration::ZERO, Vec::new());
    while total < time {
        let measured = batch(ops, false).took;
        total += measured;
        took.push(measured);
    }
    took.sort_unstable();
    let ns_per_op = took[took.len() / 2].as_nanos() as f64 / ops as f64;
    Figures {
        ns_per_op: Some(ns_per_op),
        ops_per_s: Some(1e9 / ns_per_op),
        allocs_per_op: Some(allocated.count as f64 / ops as f64),
        bytes_per_op: Some(allocated.bytes as f64 / ops as f64),
        ..Figures::default()
    }
}
