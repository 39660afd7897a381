//! Startup time, idle resources, program size and build time of a single-process node.

mod code_size;
mod event_types;
#[cfg(feature = "backends")]
pub(crate) mod function;
mod new_program;
mod program;

use anyhow::Result;
use harness::{Figures, Measurement, Options, Report, Row, build, take_turns};

use self::program::ServiceProcess;

/// Runs the benchmark.
pub(crate) fn run(options: &Options) -> Result<()> {
    let rows =
        [of_example(options)?, new_program::rows(options)?, event_types::rows(options)?].concat();
    let goals = Vec::from_iter(event_types::goal(&rows));
    #[cfg(feature = "backends")]
    let rows = [rows, function::rows(options)?].concat();
    let notes = vec![
        "The order service of the examples, in one process, in release. Its size is without symbols.".to_owned(),
        "new: the program of `catga new`, in debug. `own` are the crates of Catga and the program.".to_owned(),
        "types: from exec to a started node on disk, whose 1,000 events are of that many types.".to_owned(),
        format!("The programs are those of {}.", build::clone()?.display()),
        "function: this program without a disk, from exec to the first acknowledged order. A `client` calls an \
         application over NATS, and a `member` has the journal in JetStream."
            .to_owned(),
    ];
    Report { bench: "start", payload_bytes: None, rows, goals, notes }.publish()
}

/// Builds the order service and measures it, if one of its cases is selected.
fn of_example(options: &Options) -> Result<Vec<Row>> {
    let wants = |case| options.wants("catga") && options.wants_case(case, None);
    if !["serving", "idle", "size", "build"].into_iter().any(wants) {
        return Ok(Vec::new());
    }
    let (target, mut rows) = (tempfile::tempdir()?, Vec::new());
    let program = if wants("build") && !options.quick {
        let (program, took) = build::cold(target.path())?;
        rows.push(single_round("build", took));
        program
    } else {
        build::release()?
    };
    let serving = || {
        let (_program, took) = ServiceProcess::start(&program)?;
        Ok(Figures { ms: Some(took.as_secs_f64() * 1e3), ..Figures::default() })
    };
    let idle = || {
        let (program, _) = ServiceProcess::start(&program)?;
        Ok(Figures { rss_mb: Some(program.idle_rss_mb()?), ..Figures::default() })
    };
    let measurements = vec![measurement("serving", serving), measurement("idle", idle)];
    rows.extend(take_turns(options, options.pick(5, 15), measurements)?);
    if wants("size") {
        rows.push(single_round("size", build::stripped_size(&program)?));
    }
    Ok(rows)
}

/// The row of a case that takes minutes, or whose result does not vary.
fn single_round(case: &str, figures: Figures) -> Row {
    Row::single(case, "catga", figures)
}

fn measurement<'a>(case: &str, round: impl FnMut() -> Result<Figures> + 'a) -> Measurement<'a> {
    Measurement {
        case: case.to_owned(),
        subject: "catga",
        settings: "",
        clients: None,
        round: Box::new(round),
    }
}
