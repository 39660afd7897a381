//! `cargo xtask`: runs tests, checks, benchmarks and documentation builds.
//!
//! Start with [`step`], the unit of all commands, then [`mod@test`], which lists the required
//! steps, and [`tidy`], which checks the project's own rules.
#![allow(clippy::print_stdout, clippy::print_stderr, reason = "prints to the terminal")]

#[cfg(test)]
mod adoption_tests;
mod bench;
mod budget;
mod chaos;
mod dashboard;
mod docs;
mod fuzz;
mod package;
mod prerequisites;
mod release;
mod sanitize;
mod sim;
mod step;
mod test;
mod tidy;
mod workspace;

use std::process::ExitCode;

use clap::Parser;

/// Tests, checks, benchmarks and documentation of the workspace.
#[derive(Debug, Parser)]
#[command(name = "cargo xtask", bin_name = "cargo xtask")]
enum Xtask {
    /// Run the tests: the main ones, one program, the rest that a merge needs, or everything
    Test(test::Args),
    /// Check the project's own rules: dependencies between crates, file sizes, names, links
    Tidy,
    /// Run a benchmark in release mode, print its table, and write target/bench/NAME.json
    Bench(bench::Args),
    /// Count instructions and allocations, and compare them with their budget
    Budget(budget::Args),
    /// Simulate nodes with many seeds, under power cuts, crashes, partitions and disk faults
    Sim(sim::Args),
    /// Run processes of the order cluster under kills, partitions, full disks and power cuts
    Chaos(chaos::Args),
    /// Run every fuzz target for some time, and add failing inputs to its corpus
    Fuzz(fuzz::Args),
    /// Package the crates, and try the program of `catga new` with the packages and with a Git dependency
    Package,
    /// Build a program of the release, and pack it with its notices into target/archives
    Archive(release::Archive),
    /// Collect the licences and notices of all that is linked into a program of the release
    Notices(release::Notices),
    /// Build the page in `dashboard` into the files that the nodes embed
    Dashboard,
    /// Build the documentation
    Docs,
    /// Test the code with `unsafe` under Miri and AddressSanitizer (needs a nightly compiler)
    Sanitize,
}

fn main() -> ExitCode {
    let done = match Xtask::parse() {
        Xtask::Test(args) => test::run(&args),
        Xtask::Tidy => tidy::run(),
        Xtask::Bench(args) => bench::run(&args),
        Xtask::Budget(args) => budget::run(&args),
        Xtask::Sim(args) => sim::run(&args),
        Xtask::Chaos(args) => chaos::run(&args),
        Xtask::Fuzz(args) => fuzz::run(&args),
        Xtask::Package => package::run_steps(),
        Xtask::Archive(archive) => archive.write(),
        Xtask::Notices(notices) => notices.write(),
        Xtask::Dashboard => dashboard::build(),
        Xtask::Docs => docs::run(),
        Xtask::Sanitize => sanitize::run(),
    };
    match done {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            // In one line, without a backtrace: the failed step has printed the details.
            eprintln!("error: {error:#}");
            ExitCode::FAILURE
        }
    }
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;

    #[test]
    fn command_line_is_valid() {
        Xtask::command().debug_assert();
    }

    #[test]
    fn invalid_arguments_fail_before_the_build() {
        for words in [&["fuzz", "--minutes", "0"][..], &["bench", "nosuch"]] {
            let refused = Xtask::try_parse_from([&["xtask"], words].concat());
            let said = refused.expect_err("it is refused").to_string();
            assert!(
                said.contains(&format!("invalid value '{}'", words[words.len() - 1])),
                "{said}"
            );
        }
        assert!(Xtask::try_parse_from(["xtask", "bench", "local"]).is_ok());
    }
}
