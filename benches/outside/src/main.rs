//! Measures the shipped order service from outside, as `cargo xtask bench` asks.

#![allow(clippy::print_stdout, reason = "a table on standard output is what a benchmark is for")]

mod customers;
mod growth;
mod process;

use anyhow::Result;
use clap::Parser;
use harness::{Options, build};

/// Runs a benchmark.
#[derive(Debug, Parser)]
enum Bench {
    /// Memory, disk, starts and reads, up to ten million orders
    Growth(Options),
}

fn main() -> Result<()> {
    let Bench::Growth(options) = Bench::parse();
    growth::run(&build::release()?, &options)
}
