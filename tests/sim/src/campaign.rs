//! Runs many seeds, each in its own process, so that a crash or leaked state affects one seed only.

use std::ops::RangeInclusive;
use std::process::{Command, Stdio};
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use anyhow::{Context, Result, bail};
use catga_sim::{Coverage, Failpoint, Run};
use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};
use serde::{Deserialize, Serialize};

use crate::Options;
use crate::counts::CountsFile;
use crate::process::run_with_timeout;

/// Time limit of a process, and its extension per simulated millisecond. Both are a hundred times
/// the usual duration, so that a slow machine causes no failure.
const WAIT: Duration = Duration::from_secs(300);
const WAIT_PER_TICK: Duration = Duration::from_millis(10);

/// Result that a process reports for its seed.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct SeedResult {
    coverage: Coverage,
    pub(crate) violation: Option<String>,
    /// Trace lines before the violation.
    trace_tail: Vec<String>,
}

impl From<Run> for SeedResult {
    fn from(run: Run) -> Self {
        let violation = run.violation.map(|violation| violation.to_string());
        Self { coverage: run.coverage, violation, trace_tail: run.trace_tail }
    }
}

impl From<anyhow::Error> for SeedResult {
    fn from(error: anyhow::Error) -> Self {
        let violation = Some(format!("{error:#}"));
        Self { coverage: Coverage::default(), violation, trace_tail: Vec::new() }
    }
}

/// # Errors
/// If an invariant was violated, or if a coverage count stayed zero.
pub(crate) fn run(options: &Options) -> Result<()> {
    let jobs = jobs(options)?;
    let next = AtomicU64::new(options.from);
    let end = options.from.checked_add(options.seeds).context("the last seed is too large")?;
    let scenario = format!("{} --ticks {}", options.scenario(), options.ticks);
    let open =
        |path| CountsFile::open(path, catga_check::current_commit(), scenario, options.from..end);
    let file = options.counts.as_deref().map(open).transpose()?;
    let total = Mutex::new(Coverage::default());
    let failed = Mutex::new(Vec::new());
    let bar = progress(options.seeds);
    std::thread::scope(|scope| {
        for _ in 0..jobs {
            scope.spawn(|| {
                loop {
                    let seed = next.fetch_add(1, Ordering::Relaxed);
                    if seed >= end {
                        return;
                    }
                    let result = run_seed(seed, options).unwrap_or_else(SeedResult::from);
                    *total.lock().expect("no holder panics") += result.coverage;
                    if let Some(violation) = result.violation {
                        // At once, since a campaign may take hours or be interrupted.
                        bar.suspend(|| eprintln!("seed {seed} has failed: {violation}"));
                        let mut failed = failed.lock().expect("no holder panics");
                        failed.push((seed, violation, result.trace_tail));
                    }
                    bar.inc(1);
                }
            });
        }
    });
    bar.finish_and_clear();
    let total = total.into_inner().expect("no holder panics");
    print(&total);
    let mut failed = failed.into_inner().expect("no holder panics");
    failed.sort();
    for (seed, violation, trace_tail) in &failed {
        trace_tail.iter().for_each(|line| println!("    {line}"));
        println!("seed {seed}: {violation}\n  reproduce: {}", reproduce_command(*seed, options));
    }
    if let Some(file) = file {
        file.add(total, failed.iter().map(|(seed, ..)| *seed))?;
    }
    match (failed.len(), options.bug) {
        (0, None) => check_coverage(total, options),
        (0, Some(bug)) => bail!("no seed detected {}", bug.name()),
        (caught, Some(bug)) => {
            failed.iter().try_for_each(|(seed, ..)| check_passes_without(bug, *seed, options))?;
            println!("{} of {} seeds detected {}", caught, options.seeds, bug.name());
            Ok(())
        }
        (violations, None) => bail!("{violations} of {} seeds failed", options.seeds),
    }
}

/// # Errors
/// If `seed` also fails without `bug`, so that its failure is no detection.
pub(crate) fn check_passes_without(bug: Failpoint, seed: u64, options: &Options) -> Result<()> {
    match run_seed(seed, &Options { bug: None, ..options.clone() })?.violation {
        Some(violation) => bail!("seed {seed} also fails without {}: {violation}", bug.name()),
        None => Ok(()),
    }
}

/// Prints the coverage, and how often each invariant was evaluated.
pub(crate) fn print(coverage: &Coverage) {
    for (name, count) in coverage.rows() {
        println!("{name:>24} {count}");
    }
    println!();
    for (invariant, count) in coverage.invariants() {
        println!("{:>24} {count}", invariant.title());
    }
}

fn check_coverage(total: Coverage, options: &Options) -> Result<()> {
    /// Number of runs after which even rare faults must have happened.
    const MANY: u64 = 50;
    let missing = total.missing();
    if options.seeds >= MANY && !missing.is_empty() {
        bail!(
            "not covered by any run: {}; rare cases need more --ticks or --seeds",
            missing.join(", ")
        );
    }
    println!("\nall {} seeds passed", options.seeds);
    Ok(())
}

fn reproduce_command(seed: u64, options: &Options) -> String {
    let bug = options.bug.map_or_else(String::new, |bug| format!(" --bug {}", bug.name()));
    let (nodes, ticks) = (options.scenario(), options.ticks);
    format!("cargo xtask sim {nodes} --seed {seed} --ticks {ticks}{bug} --lines")
}

/// Returns the lowest of `seeds` for which `look` returns a value, with that value.
///
/// # Errors
/// If the number of cores cannot be determined.
pub(crate) fn first_seed<T: Send>(
    options: &Options,
    seeds: RangeInclusive<u64>,
    look: impl Fn(u64) -> Option<T> + Sync,
) -> Result<Option<(u64, T)>> {
    let (next, end) = (AtomicU64::new(*seeds.start()), *seeds.end());
    let found = Mutex::new(None::<(u64, T)>);
    let jobs = jobs(options)?;
    std::thread::scope(|scope| {
        for _ in 0..jobs {
            scope.spawn(|| {
                loop {
                    let seed = next.fetch_add(1, Ordering::Relaxed);
                    let is_found = found.lock().expect("no holder panics").is_some();
                    if seed > end || is_found {
                        return;
                    }
                    if let Some(it) = look(seed) {
                        let mut found = found.lock().expect("no holder panics");
                        if found.as_ref().is_none_or(|(other, _)| seed < *other) {
                            *found = Some((seed, it));
                        }
                    }
                }
            });
        }
    });
    Ok(found.into_inner().expect("no holder panics"))
}

fn jobs(options: &Options) -> Result<usize> {
    Ok(options.jobs.map_or_else(std::thread::available_parallelism, Ok)?.get())
}

pub(crate) fn run_seed(seed: u64, options: &Options) -> Result<SeedResult> {
    let mut command = Command::new(std::env::current_exe()?);
    command.args(options.scenario().split(' '));
    command.args(["--json", "--seed", &seed.to_string(), "--ticks", &options.ticks.to_string()]);
    if let Some(bug) = options.bug {
        command.args(["--bug", bug.name()]);
    }
    let ticks = u32::try_from(options.ticks).unwrap_or(u32::MAX);
    run_process(&mut command, WAIT + WAIT_PER_TICK.saturating_mul(ticks))
}

/// Runs the process of one seed and reads its result.
fn run_process(command: &mut Command, wait: Duration) -> Result<SeedResult> {
    let Some(output) = run_with_timeout(command.stdin(Stdio::null()), wait)? else {
        bail!("killed: it did not end within {wait:?}");
    };
    if !output.status.success() {
        let said = String::from_utf8_lossy(&output.stderr);
        bail!("{}: {}", output.status, said.trim());
    }
    serde_json::from_slice(&output.stdout).context("cannot decode the result of the run")
}

/// Shows a progress bar if standard error is a terminal.
fn progress(steps: u64) -> ProgressBar {
    let bar = ProgressBar::with_draw_target(Some(steps), ProgressDrawTarget::stderr());
    let style = ProgressStyle::with_template("{bar:30} {pos}/{len} seeds, {eta} left")
        .expect("the template is valid");
    bar.with_style(style)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn seed_fails_when_its_process_exceeds_the_time_limit() {
        let never = run_process(Command::new("sleep").arg("600"), Duration::from_millis(1));
        let error = never.expect_err("it reports no result").to_string();
        assert!(error.contains("did not end within"), "{error}");
    }
}
