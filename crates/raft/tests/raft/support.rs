//! Raft nodes on simulated machines, with the log storage and the transport of production. One seed
//! determines a whole run. Whole nodes run on such machines in `tests/nodes/src/cluster.rs`, which this
//! crate cannot use, because it knows nothing of messages.

mod cluster;
mod machines;
mod tally;
mod traffic;

pub(crate) use cluster::{ALL, Cluster};
pub(crate) use machines::{Machines, address, member, name, open_store, peer};
pub(crate) use tally::Tally;

use std::ops::RangeInclusive;
use std::time::Duration;

use catga_raft::Rt;

/// Runs `future` on a paused clock, with all randomness from `seed`.
pub(crate) fn simulate<F: Future>(seed: u64, future: F) -> F::Output {
    catga_virtual_host::run(seed, async |_| Rt::seeded(seed, future).await)
}

pub(crate) const fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

/// A random duration, in milliseconds.
pub(crate) fn random_time(rng: &mut fastrand::Rng, range: RangeInclusive<u64>) -> Duration {
    Duration::from_micros(rng.u64(range.start() * 1000..=range.end() * 1000))
}
