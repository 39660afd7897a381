//! What many types of events cost a start, which compares each of them with the journal.

use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use harness::{Figures, Goal, Options, Row, build, take_turns_by};

/// Each case with its program in `benches/examples`.
const CASES: [(&str, &str); 2] = [("types/10", "few_types"), ("types/1000", "many_types")];

/// The features of this build. With others, cargo would compile Catga again.
const FEATURES: [(&str, bool); 2] =
    [("backends", cfg!(feature = "backends")), ("databases", cfg!(feature = "databases"))];

const LONGER_MS_MAX: f64 = 100.0;

/// Starts both programs in turns, each on a journal with events of all its types.
pub(super) fn rows(options: &Options) -> Result<Vec<Row>> {
    let mut cases = CASES.to_vec();
    cases.retain(|(case, _)| options.wants("catga") && options.wants_case(case, None));
    let target = build::clone()?.join("target");
    let data = tempfile::tempdir()?;
    let mut measurements = Vec::new();
    for (case, example) in cases {
        build_example(example, &target)?;
        let program = target.join("release/examples").join(example);
        let directory = data.path().join(example);
        start(Command::new(&program).arg(&directory).arg("fill"))?;
        let round = move || start(Command::new(&program).arg(&directory));
        measurements.push(super::measurement(case, round));
    }
    take_turns_by(options, options.pick(9, 25), measurements, |_, _| true)
}

pub(super) fn goal(rows: &[Row]) -> Option<Goal> {
    let ms = |(case, _): (&str, &str)| rows.iter().find(|row| row.case == case)?.figures.ms;
    let [few, many] = CASES.map(ms);
    let (few, many) = few.zip(many)?;
    let what = format!("{:.1} times as long, ms more", many / few);
    Some(Goal::at_most(CASES[1].0, "catga", &what, many - few, LONGER_MS_MAX))
}

fn build_example(example: &str, target: &Path) -> Result<()> {
    let mut cargo = build::cargo(&build::clone()?);
    cargo.args(["build", "--release", "--package", env!("CARGO_PKG_NAME"), "--example", example]);
    cargo.args(["--no-default-features", "--features", "many-types"]);
    for (feature, _) in FEATURES.into_iter().filter(|(_, is_on)| *is_on) {
        cargo.args(["--features", feature]);
    }
    build::run(cargo.arg("--target-dir").arg(target))
}

/// The time from exec to the line that the program prints once its node has started.
fn start(program: &mut Command) -> Result<Figures> {
    let began = Instant::now();
    let mut child = program.stdout(Stdio::piped()).spawn().context("cannot start the program")?;
    let output = child.stdout.take().context("the program has no output")?;
    BufReader::new(output).read_line(&mut String::new())?;
    let took = began.elapsed();
    let status = child.wait()?;
    ensure!(status.success(), "the program has failed: {status}");
    Ok(Figures { ms: Some(took.as_secs_f64() * 1e3), ..Figures::default() })
}
