//! Counts a whole run of a program: its instructions with Cachegrind, and its allocations with DHAT.

use std::{
    path::Path,
    process::{Command, Stdio},
};

use anyhow::{Context, Result, ensure};

use super::Cost;

pub(super) fn count(valgrind: &Path, program: &Path, case: &str, repetitions: u32) -> Result<Cost> {
    let run = |options: &[&str]| {
        let mut command = Command::new(valgrind);
        // Only totals are read, so the names of functions need not be.
        command.args(["--read-inline-info=no", "--demangle=no"]);
        command.args(options).arg(program).args([case, &repetitions.to_string()]);
        let output = command.stdin(Stdio::null()).output().context("cannot start valgrind")?;
        let summary = String::from_utf8_lossy(&output.stderr).into_owned();
        ensure!(output.status.success(), "the case {case} failed: {summary}");
        Ok(summary)
    };
    let executed =
        run(&["--tool=cachegrind", "--cache-sim=no", "--cachegrind-out-file=/dev/null"])?;
    let allocated = run(&["--tool=dhat", "--num-callers=1", "--dhat-out-file=/dev/null"])?;
    match (&numbers_after("refs:", &executed)[..], &numbers_after("Total:", &allocated)[..]) {
        (&[instructions], &[bytes, allocations]) => Ok(Cost { instructions, allocations, bytes }),
        _ => anyhow::bail!("cannot read the summaries of valgrind:\n{executed}{allocated}"),
    }
}

/// The numbers in the first line that has `label`, such as `==7== Total: 1,024 bytes in 3 blocks`.
fn numbers_after(label: &str, summary: &str) -> Vec<f64> {
    let (_, rest) = summary.lines().find_map(|line| line.split_once(label)).unwrap_or_default();
    rest.split_whitespace().filter_map(|word| word.replace(',', "").parse().ok()).collect()
}
