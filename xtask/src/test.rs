//! `cargo xtask test`: runs a tier of the tests, or one program. It needs only a Rust toolchain.
//!
//! [`tier`] says which tests a run has, and [`stages`] lists its steps. [`build`] compiles the test programs,
//! [`runner`] runs their tests, and [`report`] prints the end of the run. [`one_program`] is the short way for a
//! single program.

pub(crate) mod build;
mod cache;
mod directory;
mod kubernetes;
mod macos;
mod one_program;
mod report;
mod runner;
#[cfg(test)]
mod sample;
mod stages;
mod tier;

use std::{env, sync::Arc, thread};

use anyhow::{Result, anyhow};

use self::{
    build::{Build, Compiler, Scope},
    report::Report,
    stages::{Plan, Stage},
    tier::{Tier, Tiers},
};
use crate::{
    prerequisites,
    step::{Step, run_all},
    workspace::Workspace,
};

/// Options of `cargo xtask test`.
#[derive(Debug, Default, clap::Args)]
pub(crate) struct Args {
    /// Build and run only this test program, this folder of tests, or the unit tests of this crate, such as `sagas`, `jobs` or `runtime`
    #[arg(conflicts_with_all = ["quick", "rest", "lint_in_build", "only"])]
    program: Option<String>,
    /// Only those of its tests whose names contain one of these texts
    #[arg(value_name = "FILTER")]
    filters: Vec<String>,
    /// Print the output of the tests of PROGRAM that pass too
    #[arg(long, requires = "program")]
    show_output: bool,
    /// Only the format, the lints, and those tests of the plain command that need neither servers nor clusters of processes. It has no unit tests
    #[arg(long, conflicts_with = "long")]
    quick: bool,
    /// What a merge needs besides the plain command: unit tests, lints, doctests, examples, the browser, fixed seeds and the budget
    #[arg(long, conflicts_with_all = ["quick", "long"])]
    rest: bool,
    /// Everything: also instructions, rustdoc, the packages, cargo-deny, Kubernetes, a check for macOS, more repetitions, and campaigns with fresh seeds. With PROGRAM, only its further tests and repetitions
    #[arg(long)]
    long: bool,
    /// Compile with clippy, in place of a step of its own. It is faster for a fresh clone, but a run without it compiles our crates again
    #[arg(long, conflicts_with = "quick")]
    lint_in_build: bool,
    /// Only these steps, one after the other, such as `clippy,tests`. Without a tier, they are those of a merge
    #[arg(long, value_name = "STEP,…", value_delimiter = ',')]
    only: Vec<String>,
}

impl Args {
    fn tiers(&self) -> Tiers {
        if self.quick {
            Tier::Quick..=Tier::Quick
        } else if self.rest {
            Tier::Merge..=Tier::Merge
        } else if self.long {
            Tier::Quick..=Tier::Long
        } else if self.program.is_some() || !self.only.is_empty() {
            Tier::Quick..=Tier::Merge
        } else {
            Tier::Quick..=Tier::Main
        }
    }

    fn compiler(&self) -> Compiler {
        if self.program.is_some() {
            Compiler::Incremental
        } else if self.lint_in_build {
            Compiler::Clippy
        } else {
            Compiler::Plain
        }
    }
}

pub(crate) fn run(args: &Args) -> Result<()> {
    let is_ci = env::var("CI").is_ok_and(|value| !["", "0", "false"].contains(&&*value));
    let report = Report::new(is_ci);
    // No step of its own, since each step that compiles needs it, also with `--only`.
    let has_tools = match catga_servers::install_build_tools() {
        // Its packages, its documentation and its fuzzing build every crate.
        Err(error) if args.long && args.program.is_none() => return Err(error),
        // One program needs no Kafka, also in CI.
        Err(error) if args.program.is_some() => {
            println!("{error:#}\nso these are left out: {}", Scope::needs_kafka());
            false
        }
        tools => report.unless_missing(&Scope::needs_kafka(), tools)?,
    };
    let scope = if has_tools { Scope::Workspace } else { Scope::WithoutKafka };
    let build = Build { scope, compiler: args.compiler(), workspace: Workspace::load()? };
    let plan = Arc::new(Plan { tiers: args.tiers(), build, report });
    // A wrong name is refused before the wait for another run.
    let stages = stages_of(&plan, args)?;
    let _claim = plan.build.claim_directory()?;
    let done = stages.into_iter().try_for_each(|stage| run_stage(stage, &plan.report));
    print!("{}", plan.report.summary());
    done
}

fn stages_of(plan: &Arc<Plan>, args: &Args) -> Result<Vec<Stage>> {
    let in_order = |steps| vec![Stage { steps, beside: Vec::new() }];
    if let Some(name) = &args.program {
        return one_program::steps(plan, name, args).map(in_order);
    }
    prerequisites::check_components()?;
    let stages = stages::of(plan)?;
    if args.only.is_empty() {
        return Ok(stages.into());
    }
    stages::chosen(stages, &args.only).map(in_order)
}

/// A failure on one side does not stop the other, which may be installing packages.
fn run_stage(stage: Stage, report: &Report) -> Result<()> {
    let Stage { steps, beside } = stage;
    thread::scope(|scope| {
        let beside = scope.spawn(|| run_steps(beside, report));
        let done = run_steps(steps, report);
        let done_beside = beside.join().map_err(|_| anyhow!("a step has panicked"))?;
        done.and(done_beside)
    })
}

fn run_steps(steps: Vec<Step>, report: &Report) -> Result<()> {
    run_all(steps, |ended| report.add_step(ended))
}

#[cfg(test)]
mod tests {
    use anyhow::ensure;

    use super::*;

    #[test]
    fn a_failure_on_either_side_fails_the_stage_and_is_in_the_summary() {
        let run = |first_passes: bool, second_passes: bool| {
            let step = |name, passes: bool| {
                Step::check(name, move || {
                    ensure!(passes, "a fault");
                    Ok(())
                })
            };
            let steps = vec![step("first", first_passes)];
            let beside = vec![step("second", second_passes)];
            let report = Report::new(true);
            let passed = run_stage(Stage { steps, beside }, &report).is_ok();
            (passed, report.summary())
        };
        assert!(run(true, true).0);
        for (result, failed) in [(run(false, true), "first"), (run(true, false), "second")] {
            let (passed, summary) = result;
            assert!(!passed);
            assert!(summary.contains(&format!("{failed} FAILED")), "{summary}");
            assert_eq!(summary.matches("FAILED").count(), 1, "{summary}");
        }
    }

    #[test]
    fn the_two_commands_of_a_merge_have_each_tier_once() {
        let plain = Args::default().tiers();
        let rest = Args { rest: true, ..Args::default() }.tiers();
        for tier in [Tier::Quick, Tier::Main, Tier::Merge] {
            assert_ne!(plain.contains(&tier), rest.contains(&tier), "{tier:?}");
        }
    }
}
