//! Tables in SQL databases: folding many events, single events, queries by key, and the lag.

#[cfg(feature = "databases")]
mod databases;
#[cfg(feature = "databases")]
mod lag;

use anyhow::Result;
use harness::Options;

/// Runs the benchmark.
#[cfg(feature = "databases")]
pub(crate) fn run(options: &Options) -> Result<()> {
    databases::run(options)
}

/// Says how to build it.
#[cfg(not(feature = "databases"))]
pub(crate) fn run(_options: &Options) -> Result<()> {
    anyhow::bail!("this program has no databases: run `cargo xtask bench tables`")
}
