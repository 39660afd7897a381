//! `catga-check FILE…`: checks a recorded run of the order cluster.

#![allow(clippy::print_stdout, clippy::print_stderr, reason = "prints the verdicts")]

use std::path::PathBuf;
use std::process::ExitCode;

use catga_check::{RunData, Verdict};
use clap::Parser;

/// Maximum number of printed findings per checker.
const SHOWN: usize = 10;
/// Exit code if the run cannot be read.
const NO_VERDICT: u8 = 3;

/// Checks a recorded run of the order cluster.
///
/// Exit code: 0 if all checkers pass, 1 if one fails or is undecided, 3 if the run cannot be read.
#[derive(Debug, Parser)]
struct Options {
    /// Directory of a run, or its files: a history, journals (`journal-NODE.jsonl`),
    /// `backups.jsonl` and restored clusters (`restored-NUMBER.jsonl`)
    #[arg(required = true)]
    files: Vec<PathBuf>,
}

fn main() -> ExitCode {
    let run = match RunData::read(&Options::parse().files) {
        Ok(run) => run,
        Err(error) => {
            eprintln!("error: {error:#}");
            return ExitCode::from(NO_VERDICT);
        }
    };
    println!("{} operations, {} journals", run.history.len(), run.journals.len());
    if run.history.is_truncated {
        println!("the last line of the history is incomplete: the recording process died");
    }
    let mut passed = true;
    for (name, verdict) in run.check() {
        println!("{name:>14} {verdict}");
        passed &= verdict.is_pass();
        if let Verdict::Violated(findings) = &verdict {
            for finding in findings.iter().take(SHOWN) {
                println!("{:>14}   {finding}", "");
            }
        }
    }
    if passed { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}
