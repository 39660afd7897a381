//! Calls between applications over NATS: direct calls, the steps of sagas, copies of events, and the first answer of a
//! client without a journal. Also services with several nodes, and shards.

#[cfg(feature = "services")]
pub(crate) mod callee;
#[cfg(feature = "services")]
mod calls;
#[cfg(feature = "services")]
pub(crate) mod client;
#[cfg(feature = "services")]
mod copies;
#[cfg(feature = "services")]
mod isolation;
#[cfg(feature = "services")]
mod plan;
#[cfg(feature = "services")]
pub(crate) mod processes;
#[cfg(feature = "services")]
mod steps;

#[cfg(feature = "services")]
pub(crate) use self::plan::run;

/// Says how to build it.
#[cfg(not(feature = "services"))]
pub(crate) fn run(_options: &harness::Options) -> anyhow::Result<()> {
    anyhow::bail!("this program has no client of NATS: run `cargo xtask bench services`")
}
