//! Commands, queries and ephemeral events in one process, without recording.
//!
//! All subjects run the same [`work`] with their own dispatch; `direct` calls it. An operation of a
//! case `-x100` consists of a hundred calls, and of `-x10` of ten.

mod cases;
mod catga;
mod direct;
mod goals;
mod mediator;
mod messages;
#[cfg(feature = "mediators")]
mod peers;
mod work;
mod wrapped;

use std::rc::Rc;
use std::time::Duration;

use anyhow::Result;
use harness::{Figures, Measurement, Options, Report, take_turns};
use tokio::runtime::{Builder, Runtime};

use self::cases::{Batch, CASES, batches};

/// Minimum number of calls per batch, so that entering the runtime is negligible.
const BATCH_CALLS: u64 = 1000;

/// A subject with its cases, in the order of [`CASES`].
struct Subject {
    name: &'static str,
    settings: &'static str,
    batches: Vec<Option<Batch>>,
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
            "medi-rs hands events to a queue and a worker; the others call in place.".to_owned(),
            "mediator and noon are given their synchronous handlers, which are faster.".to_owned(),
        ],
    };
    report.publish()
}

fn subjects(runtime: &Rc<Runtime>) -> Result<Vec<Subject>> {
    let subject = |name, settings, batches| Subject { name, settings, batches };
    let _context = runtime.enter();
    Ok(vec![
        subject("catga", "", batches(runtime, catga::start(runtime)?)),
        subject("direct", "", batches(runtime, direct::Direct)),
        #[cfg(feature = "mediators")]
        subject("mediator", "0.2.2", batches(runtime, peers::mediator::start())),
        #[cfg(feature = "mediators")]
        subject("mediator-rs", "0.1.5", batches(runtime, peers::mediator_rs::start())),
        #[cfg(feature = "mediators")]
        subject("medi-rs", "3.2.0", batches(runtime, peers::medi_rs::start()?)),
        #[cfg(feature = "mediators")]
        subject("noon", "0.1.1", batches(runtime, peers::noon::start())),
        #[cfg(feature = "mediators")]
        subject("hexeract", "0.6.0", batches(runtime, peers::hexeract::start()?)),
    ])
}

/// Returns one measurement per case and subject, grouped by case.
fn measurements(time: Duration, mut subjects: Vec<Subject>) -> Vec<Measurement<'static>> {
    let mut measurements = Vec::new();
    for (place, case) in CASES.iter().enumerate() {
        for subject in &mut subjects {
            let Some(mut batch) = subject.batches[place].take() else {
                continue;
            };
            let ops = BATCH_CALLS / case.calls;
            measurements.push(Measurement {
                case: case.name.to_owned(),
                subject: subject.name,
                settings: subject.settings,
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
