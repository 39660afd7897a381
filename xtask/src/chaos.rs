//! `cargo xtask chaos`: injects faults into processes of the order cluster.
//!
//! The `catga-chaos` program parses the options; this command builds it and the programs of the
//! nodes in release mode, unless `--binaries` names a directory that has them.
//! With `--over nats` and without `--workload` or `--soak` it runs the distributed cluster instead,
//! which has its own faults. `--upgrade-from` builds a [`former`] program too.

mod former;

use std::ffi::{OsStr, OsString};
use std::path::PathBuf;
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
    /// --over nats --minutes N [--seed S], or --workload, --soak [orders|sagas], --drill [NAME] or
    /// --upgrade-from COMMIT
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    rest: Vec<OsString>,
}

/// Exit code when the harness itself fails and so reaches no verdict.
const NO_VERDICT: i32 = 3;

/// Builds the programs and runs the harness.
pub(crate) fn run(args: &Args) -> Result<()> {
    let mut rest = args.rest.clone();
    let commit = take_commit(&mut rest)?;
    let binaries = take_value(&mut rest, "--binaries", "a directory")?;
    let is_of_harness = ["--workload", "--soak", "--drill"].iter().any(|name| has(&rest, name));
    if has(&rest, "--over") && !is_of_harness {
        ensure!(binaries.is_none(), "--binaries with --over needs --workload or --soak");
        let mut example = cargo();
        example.args(["run", "--release", "--package", "distributed-cluster", "--", "--chaos"]);
        return step::run(example.args(&rest));
    }
    let Workspace { root, target, .. } = Workspace::load()?;
    let former = commit.map(|commit| Former::unpack(&root, &target, &commit)).transpose()?;
    let binaries = match binaries {
        Some(dir) => PathBuf::from(dir),
        None => {
            step::run(cargo().args(["build", "--release"]).args(PACKAGES))?;
            target.join("release")
        }
    };
    if let Some(former) = former {
        rest.extend(["--former".into(), former.build()?.into()]);
    }
    let harness = binaries.join("catga-chaos");
    let status = Command::new(&harness).args(&rest).status();
    let status = status.with_context(|| format!("cannot start {}", harness.display()))?;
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
    let Some(commit) = take_value(arguments, NAME, "a commit")? else { return Ok(None) };
    for other in [NAME, "--former", "--workload", "--soak", "--over", "--drill"] {
        ensure!(!has(arguments, other), "{NAME} cannot be combined with {other}");
    }
    Ok(Some(commit))
}

/// Removes the option `name` from the arguments, and returns its value, which is `what`.
fn take_value(arguments: &mut Vec<OsString>, name: &str, what: &str) -> Result<Option<String>> {
    let Some(at) = arguments.iter().position(|word| is_option(word, name)) else { return Ok(None) };
    let value = match arguments.remove(at).to_string_lossy().split_once('=') {
        Some((_, value)) => value.to_owned(),
        None if at < arguments.len() => arguments.remove(at).to_string_lossy().into_owned(),
        None => String::new(),
    };
    ensure!(!value.is_empty() && !value.starts_with('-'), "{name} needs {what}");
    Ok(Some(value))
}

fn has(arguments: &[OsString], name: &str) -> bool {
    arguments.iter().any(|argument| is_option(argument, name))
}

fn is_option(argument: &OsStr, name: &str) -> bool {
    argument.to_string_lossy().split('=').next() == Some(name)
}

/// Only a drill starts `own-database`. But another set of packages has other features, and so needs another build.
const PACKAGES: [&str; 6] =
    ["--package", "catga-chaos", "--package", "order-cluster", "--package", "own-database"];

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

    #[test]
    fn the_directory_of_binaries_is_not_mistaken_for_the_name_of_a_drill() {
        let mut rest = ["--drill", "--binaries", "target/debug"].map(OsString::from).to_vec();
        let dir = take_value(&mut rest, "--binaries", "a directory").expect("valid");
        assert_eq!(dir.as_deref(), Some("target/debug"));
        assert_eq!(rest, ["--drill"]);
    }
}
