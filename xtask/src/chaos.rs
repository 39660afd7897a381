//! `cargo xtask chaos`: injects faults into processes of the order cluster.
//!
//! The `catga-chaos` program parses the options; this command builds it and the program of the
//! nodes in release mode. With `--over nats` and without `--workload` it runs the distributed
//! cluster instead, which has its own faults.

use std::ffi::{OsStr, OsString};
use std::process::{self, Command};

use anyhow::{Context, Result, bail};

use crate::step::{self, cargo};
use crate::workspace::Workspace;

/// Options of `cargo xtask chaos`.
#[derive(Debug, clap::Args)]
#[command(disable_help_flag = true)]
pub(crate) struct Args {
    /// See `cargo xtask chaos --help`: --minutes N --nodes 3|5 [--seed S] [--counts FILE], or
    /// --over nats --minutes N [--seed S]
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    rest: Vec<OsString>,
}

/// Exit code when the harness itself fails and so reaches no verdict.
const NO_VERDICT: i32 = 3;

/// Builds both programs and runs the harness.
pub(crate) fn run(args: &Args) -> Result<()> {
    let is_workload = args.rest.iter().any(|argument| argument == "--workload");
    if !is_workload && args.rest.iter().any(|argument| is_over(argument)) {
        let mut example = cargo();
        example.args(["run", "--release", "--package", "distributed-cluster", "--", "--chaos"]);
        return step::run(example.args(&args.rest));
    }
    step::run(cargo().args(["build", "--release"]).args(PACKAGES))?;
    let mut command = Command::new(Workspace::load()?.target.join("release/catga-chaos"));
    let status = command.args(&args.rest).status().context("cannot start catga-chaos")?;
    match status.code() {
        Some(0) => Ok(()),
        // Pass the code on, so that callers can distinguish it from a failed run.
        Some(NO_VERDICT) => process::exit(NO_VERDICT),
        _ => bail!("catga-chaos failed: {status}"),
    }
}

fn is_over(argument: &OsStr) -> bool {
    argument.to_str().is_some_and(|text| text == "--over" || text.starts_with("--over="))
}

/// Built together, so that both have the same features.
const PACKAGES: [&str; 4] = ["--package", "catga-chaos", "--package", "order-cluster"];
