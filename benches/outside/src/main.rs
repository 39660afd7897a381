//! Measures the shipped order service from outside, as `cargo xtask bench` asks.

#![allow(clippy::print_stdout, reason = "a table on standard output is what a benchmark is for")]

mod customers;
mod growth;
mod process;
mod race;

use anyhow::{Result, bail};
use clap::Parser;
use harness::{Options, build};

/// Runs a benchmark.
#[derive(Debug, Parser)]
enum Bench {
    /// Keyed orders at three nodes, in turns with etcd and PostgreSQL
    Race(Options),
    /// Memory, disk, starts and reads, up to ten million orders
    Growth(Options),
}

fn main() -> Result<()> {
    match Bench::parse() {
        Bench::Race(options) => race::run(&options),
        Bench::Growth(options) => match &build::programs()?[..] {
            [program] => growth::run(program, &options),
            several => bail!("this benchmark measures one program, not {}", several.len()),
        },
    }
}
