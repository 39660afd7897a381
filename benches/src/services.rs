//! Calls between applications over NATS: direct calls, the steps of sagas, copies of events, and the first answer of a
//! client without a journal.

#[cfg(feature = "backends")]
pub(crate) mod callee;
#[cfg(feature = "backends")]
mod calls;
#[cfg(feature = "backends")]
pub(crate) mod client;
#[cfg(feature = "backends")]
mod copies;
#[cfg(feature = "backends")]
mod plan;
#[cfg(feature = "backends")]
mod steps;

#[cfg(feature = "backends")]
pub(crate) use self::plan::run;

/// Says how to build it.
#[cfg(not(feature = "backends"))]
pub(crate) fn run(_options: &harness::Options) -> anyhow::Result<()> {
    anyhow::bail!("this program has no client of NATS: run `cargo xtask bench services`")
}
