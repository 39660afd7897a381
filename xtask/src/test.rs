//! `cargo xtask test`: runs everything that must pass. It needs only a Rust toolchain.

use std::{env, num::NonZeroUsize, process::Command, thread::available_parallelism};

use anyhow::Result;

use crate::{
    docs, package, prerequisites, reliability,
    step::{Step, cargo, run_all},
    tidy,
};

/// Options of `cargo xtask test`.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Skip the package check, the documentation and the doc tests
    #[arg(long)]
    quick: bool,
}

pub(crate) fn run(args: &Args) -> Result<()> {
    prerequisites::check_components()?;
    run_all(steps(args.quick, prerequisites::has_nextest()))
}

/// Returns the steps, the fastest first. The tests are last, so that the output ends with their
/// summary.
fn steps(quick: bool, nextest: bool) -> Vec<Step> {
    let mut steps = vec![
        Step::program("format", arguments("fmt --all --check")),
        Step::check("tidy", tidy::run),
        Step::check("reliability", reliability::check),
        Step::program(
            "clippy",
            arguments("clippy --workspace --all-targets --locked -- -D warnings"),
        ),
    ];
    if !quick {
        steps.push(package::step(package::Depth::Check));
        steps.push(docs::step());
        steps.push(Step::program("doc tests", arguments("test --doc --workspace --locked")));
    }
    steps.push(Step::check("servers for tests", catga_servers::install_missing));
    steps.push(Step::program("tests", tests(nextest)));
    steps
}

/// Returns the test command. Without nextest the kinds of targets are listed, because `cargo test`
/// alone would repeat the doc tests.
fn tests(nextest: bool) -> Command {
    let mut tests = arguments(if nextest {
        "nextest run --workspace --locked"
    } else {
        "test --workspace --locked --no-fail-fast --lib --bins --tests --examples"
    });
    if nextest && env::var_os("NEXTEST_TEST_THREADS").is_none() {
        // Many tests wait for servers and timeouts, which would leave a core idle.
        let cores = available_parallelism().map_or(1, NonZeroUsize::get);
        tests.env("NEXTEST_TEST_THREADS", (cores + 1).to_string());
    }
    // Tests that run the program of another package need not build it.
    tests.env("CATGA_WORKSPACE_BUILT", "1");
    tests
}

fn arguments(line: &str) -> Command {
    let mut command = cargo();
    command.args(line.split(' '));
    command
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names(quick: bool) -> Vec<String> {
        steps(quick, true).iter().map(|step| format!("{step:?}")).collect()
    }

    #[test]
    fn format_is_first_and_tests_are_last() {
        for quick in [false, true] {
            let names = names(quick);
            assert!(names[0].contains("format"), "{names:?}");
            assert!(names[names.len() - 1].contains("\"tests\""), "{names:?}");
        }
    }

    #[test]
    fn quick_skips_only_packages_and_documentation() {
        assert_eq!(names(false).len() - names(true).len(), 3);
    }

    #[test]
    fn without_nextest_cargo_runs_the_tests() {
        let arguments: Vec<_> = tests(false).get_args().map(ToOwned::to_owned).collect();
        assert_eq!(arguments[..2], ["test", "--workspace"]);
    }
}
