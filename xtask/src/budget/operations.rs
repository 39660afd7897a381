//! Counts what one operation of the program `catga-budget` costs.

use std::{
    path::Path,
    process::{Command, Stdio},
    thread,
};

use anyhow::{Context, Result, ensure};

/// The cases of the program.
pub(super) const CASES: [&str; 6] = [
    "local-query",
    "local-command",
    "order-in-memory",
    "order-on-disk",
    "order-on-three-nodes",
    "saga-step",
];

/// A case runs this often, and twice as often. The difference leaves out the start of the node.
const REPETITIONS: u32 = 1000;

/// The allocations and their bytes, which a debug build of the program counts itself.
pub(super) fn allocations(program: &Path, case: &str) -> Result<[f64; 2]> {
    for_each_repetition(|| Command::new(program), case, "allocations and bytes:")
}

pub(super) fn instructions(valgrind: &Path, program: &Path, case: &str) -> Result<f64> {
    let cachegrind = || {
        let mut command = Command::new(valgrind);
        command.args(["--tool=cachegrind", "--cache-sim=no", "--cachegrind-out-file=/dev/null"]);
        // Only totals are read, so the names of functions need not be.
        command.args(["--read-inline-info=no", "--demangle=no"]).arg(program);
        command
    };
    let [instructions] = for_each_repetition(cachegrind, case, "refs:")?;
    Ok(instructions)
}

/// Returns by how much one repetition raises the `N` totals that `command` prints after `label`.
fn for_each_repetition<const N: usize>(
    command: impl Fn() -> Command + Sync,
    case: &str,
    label: &str,
) -> Result<[f64; N]> {
    let totals = |repetitions: u32| -> Result<[f64; N]> {
        let mut command = command();
        command.args([case, &repetitions.to_string()]).stdin(Stdio::null());
        let output = command.output().with_context(|| format!("cannot start {command:?}"))?;
        let summary = String::from_utf8_lossy(&output.stderr);
        ensure!(output.status.success(), "the case {case} failed: {summary}");
        let totals = numbers_after(label, &summary).try_into().ok();
        totals.with_context(|| format!("cannot read the counts of the case {case}: {summary}"))
    };
    thread::scope(|scope| {
        let twice = scope.spawn(|| totals(2 * REPETITIONS));
        let once = totals(REPETITIONS)?;
        let twice = twice.join().expect("counting does not panic")?;
        Ok(std::array::from_fn(|index| {
            let each = (twice[index] - once[index]).max(0.0) / f64::from(REPETITIONS);
            (each * 10.0).round() / 10.0
        }))
    })
}

/// The numbers in the first line that has `label`, such as `==7== I refs: 1,024`.
fn numbers_after(label: &str, summary: &str) -> Vec<f64> {
    let (_, rest) = summary.lines().find_map(|line| line.split_once(label)).unwrap_or_default();
    rest.split_whitespace().filter_map(|word| word.replace(',', "").parse().ok()).collect()
}
