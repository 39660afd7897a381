//! `cargo xtask chaos`: injects faults into processes of the order cluster.
//!
//! The `catga-chaos` program parses the options; this command builds it and the program of the
//! nodes in release mode. With `--over nats` it runs the distributed cluster instead, which has its
//! own faults.

use std::ffi::{OsStr, OsString};
use std::path::PathBuf;
use std::process::{self, Command, Stdio};

use anyhow::{Context, Result, bail};
use serde::Deserialize;

use crate::step::{self, cargo};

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
    if args.rest.iter().any(|argument| is_over(argument)) {
        let mut example = cargo();
        example.args(["run", "--release", "--package", "distributed-cluster", "--", "--chaos"]);
        return step::run(example.args(&args.rest));
    }
    step::run(cargo().args(["build", "--release"]).args(PACKAGES))?;
    let mut command = Command::new(built("catga-chaos")?);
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

/// Returns the path of a release program.
fn built(name: &str) -> Result<PathBuf> {
    #[derive(Deserialize)]
    struct Metadata {
        target_directory: PathBuf,
    }
    let mut command = cargo();
    command.args(["metadata", "--no-deps", "--format-version", "1"]).stdin(Stdio::null());
    let output = command.stderr(Stdio::inherit()).output().context("cannot start cargo")?;
    let metadata: Metadata = serde_json::from_slice(&output.stdout)
        .context("cannot read the answer of cargo metadata")?;
    Ok(metadata.target_directory.join("release").join(name))
}
