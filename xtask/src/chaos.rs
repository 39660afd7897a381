//! `cargo xtask chaos`: injects faults into processes of the order cluster.
//!
//! The `catga-chaos` program parses the options; this command builds it and the program of the
//! nodes in release mode. With `--over nats` and without `--workload` or `--soak` it runs the
//! distributed cluster instead, which has its own faults. `--upgrade-from` builds a [`former`] program too.

mod former;

use std::ffi::{OsStr, OsString};
use std::process::{self, Command};

use anyhow::{Context, Result, bail, ensure};

use self::former::Former;
use crate::step::{self, cargo};
use crate::workspace::Workspace;

/// Options of `cargo xtask chaos`.
#[derive(Debug, clap::Args)]
#[command(disable_help_flag = true)]
pub(crate) struct Args {
    /// See `cargo xtask chaos --help`: --minutes N --nodes 3|5 [--seed S] [--counts FILE], or
    /// --over nats --minutes N [--seed S], or --workload, --soak or --upgrade-from COMMIT
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    rest: Vec<OsString>,
}

/// Exit code when the harness itself fails and so reaches no verdict.
const NO_VERDICT: i32 = 3;

/// Builds both programs and runs the harness.
pub(crate) fn run(args: &Args) -> Result<()> {
    let mut rest = args.rest.clone();
    let commit = take_commit(&mut rest)?;
    if has(&rest, "--over") && !has(&rest, "--workload") && !has(&rest, "--soak") {
        let mut example = cargo();
        example.args(["run", "--release", "--package", "distributed-cluster", "--", "--chaos"]);
        return step::run(example.args(&rest));
    }
    let Workspace { root, target, .. } = Workspace::load()?;
    let former = commit.map(|commit| Former::unpack(&root, &target, &commit)).transpose()?;
    step::run(cargo().args(["build", "--release"]).args(PACKAGES))?;
    if let Some(former) = former {
        rest.extend(["--former".into(), former.build()?.into()]);
    }
    let mut command = Command::new(target.join("release/catga-chaos"));
    let status = command.args(&rest).status().context("cannot start catga-chaos")?;
    match status.code() {
        Some(0) => Ok(()),
        // Pass the code on, so that callers can distinguish it from a failed run.
        Some(NO_VERDICT) => process::exit(NO_VERDICT),
        _ => bail!("catga-chaos failed: {status}"),
    }
}

/// Removes `--upgrade-from COMMIT` from the arguments, and returns the commit.
fn take_commit(arguments: &mut Vec<OsString>) -> Result<Option<String>> {
    const NAME: &str = "--upgrade-from";
    let Some(at) = arguments.iter().position(|it| is_option(it, NAME)) else { return Ok(None) };
    let commit = match arguments.remove(at).to_string_lossy().split_once('=') {
        Some((_, commit)) => commit.to_owned(),
        None if at < arguments.len() => arguments.remove(at).to_string_lossy().into_owned(),
        None => String::new(),
    };
    ensure!(!commit.is_empty() && !commit.starts_with('-'), "{NAME} needs a commit");
    for other in [NAME, "--former", "--workload", "--soak", "--over"] {
        ensure!(!has(arguments, other), "{NAME} cannot be combined with {other}");
    }
    Ok(Some(commit))
}

fn has(arguments: &[OsString], name: &str) -> bool {
    arguments.iter().any(|argument| is_option(argument, name))
}

fn is_option(argument: &OsStr, name: &str) -> bool {
    argument.to_string_lossy().split('=').next() == Some(name)
}

/// Built together, so that both have the same features.
const PACKAGES: [&str; 4] = ["--package", "catga-chaos", "--package", "order-cluster"];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_commit_is_taken_from_any_place() {
        let words = |line: &str| line.split(' ').map(OsString::from).collect::<Vec<_>>();
        for line in ["--upgrade-from abc --seed 1", "--seed 1 --upgrade-from=abc"] {
            let mut rest = words(line);
            assert_eq!(take_commit(&mut rest).expect("valid").as_deref(), Some("abc"));
            assert_eq!(rest, words("--seed 1"));
        }
        for line in ["--upgrade-from", "--upgrade-from --all", "--upgrade-from abc --over=nats"] {
            assert!(take_commit(&mut words(line)).is_err(), "{line}");
        }
    }
}
