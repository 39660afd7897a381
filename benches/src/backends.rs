//! The order service on three nodes with its journal in JetStream, PostgreSQL, Redis and MongoDB: its orders
//! per second and the time until another node leads. Also balanced execution in a Raft cluster.
//!
//! The stores write to `TMPDIR`, so set it if `/tmp` is in memory.

#[cfg(feature = "backends")]
mod balancing;
#[cfg(feature = "backends")]
mod plan;
#[cfg(feature = "backends")]
mod servers;
#[cfg(feature = "backends")]
mod takeover;
#[cfg(feature = "backends")]
mod writes;

#[cfg(feature = "backends")]
pub(crate) use self::plan::run;

/// Says how to build it.
#[cfg(not(feature = "backends"))]
pub(crate) fn run(_options: &harness::Options) -> anyhow::Result<()> {
    anyhow::bail!("this program has no clients of servers: run `cargo xtask bench backends`")
}
