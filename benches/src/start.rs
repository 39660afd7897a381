//! Startup time, idle resources, program size and build time of a single-process node.

mod build;
#[cfg(feature = "backends")]
pub(crate) mod function;
mod program;

use anyhow::Result;

use self::program::ServiceProcess;
use crate::harness::{Figures, Goal, Measurement, Options, Report, Row, take_turns};

/// Runs the benchmark.
pub(crate) fn run(options: &Options) -> Result<()> {
    let rows = of_example(options)?;
    let goals = goals(&rows);
    #[cfg(feature = "backends")]
    let rows = [rows, function::rows(options)?].concat();
    let notes = vec![
        "The order service of the examples, in one process, in release.".to_owned(),
        "function: this program without a disk, from exec to the first acknowledged order. A `client` calls an \
         application over NATS, and a `member` has the journal in JetStream."
            .to_owned(),
    ];
    Report { bench: "start", payload_bytes: None, rows, goals, notes }.publish()
}

/// Builds the order service and measures it, if one of its cases is selected.
fn of_example(options: &Options) -> Result<Vec<Row>> {
    if !["serving", "idle", "size", "build"].iter().any(|case| options.wants_case(case, None)) {
        return Ok(Vec::new());
    }
    let program = build::release()?;
    let bytes = std::fs::metadata(&program)?.len();
    let serving = || {
        let (_program, took) = ServiceProcess::start(&program)?;
        Ok(Figures { ms: Some(took.as_secs_f64() * 1e3), ..Figures::default() })
    };
    let idle = || {
        let (program, _) = ServiceProcess::start(&program)?;
        Ok(Figures { rss_mb: Some(program.idle_rss_mb()?), ..Figures::default() })
    };
    let measurements = vec![measurement("serving", serving), measurement("idle", idle)];
    let mut rows = take_turns(options, options.pick(5, 15), measurements)?;
    let size = move || Ok(Figures { mb: Some(bytes as f64 / 1e6), ..Figures::default() });
    rows.extend(take_turns(options, 3, vec![measurement("size", size)])?);
    if !options.quick {
        rows.extend(build::cold(options)?);
    }
    Ok(rows)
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

fn goals(rows: &[Row]) -> Vec<Goal> {
    let mut goals = Vec::new();
    for row in rows {
        let figures = &row.figures;
        let limits = [
            ("ms", figures.ms, 50.0),
            ("MB resident", figures.rss_mb, 25.0),
            ("MB", figures.mb, 15.0),
        ];
        for (what, value, limit) in limits {
            if let Some(value) = value {
                goals.push(Goal::at_most(&row.case, row.subject, what, value, limit));
            }
        }
    }
    goals
}
