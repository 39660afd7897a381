//! Measures the shipped order service from outside, as `cargo xtask bench` asks.

#![allow(clippy::print_stdout, reason = "a table on standard output is what a benchmark is for")]

mod customers;
mod growth;
mod process;
mod profile_guided;
mod race;

use anyhow::{Result, bail};
use clap::Parser;
use harness::{Options, build};

/// Runs a benchmark.
#[derive(Debug, Parser)]
enum Bench {
    /// Keyed orders at three nodes, in turns with etcd and PostgreSQL
    Race(Options),
    /// The same race, with a second build that has profile-guided optimization
    Pgo(Options),
    /// Memory, disk, starts and reads, up to ten million orders
    Growth(Options),
}

fn main() -> Result<()> {
    match Bench::parse() {
        Bench::Race(options) => race::run("race", build::programs, &options),
        Bench::Pgo(options) => {
            let both = || Ok([vec![profile_guided::program()?], build::programs()?].concat());
            race::run("pgo", both, &options)
        }
        Bench::Growth(options) => match &build::programs()?[..] {
            [program] => growth::run(program, &options),
            several => bail!("this benchmark measures one program, not {}", several.len()),
        },
    }
}
