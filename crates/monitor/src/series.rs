//! The time series of a node and of its cluster. A node keeps its own in a [`Store`](store::Store). A query goes to all
//! members; each condenses its series, and the asked node merges them.

#[cfg(test)]
mod fuzz;
mod merge;
pub(crate) mod metric;
mod query;
pub(crate) mod reading;
pub(crate) mod saved;
pub(crate) mod store;

use std::time::Duration;

use catga_runtime::Question;

pub(crate) use self::merge::{NodeSeries, merge};
pub use self::query::{SeriesQuery, Split};

pub(crate) const QUESTION: Question =
    Question { name: "series", bytes_max: 256 << 10, wait: Duration::from_secs(1) };
