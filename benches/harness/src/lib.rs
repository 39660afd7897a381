//! Shared parts of all benchmarks: alternating rounds, results, the table and the file.
//!
//! It depends on no crate of Catga, so a benchmark of a shipped program need not compile the library again.

#![allow(clippy::print_stdout, reason = "a table on standard output is what a benchmark is for")]
#![allow(
    missing_docs,
    reason = "only the benchmarks use this crate, and most items are columns of their table"
)]

pub mod build;
pub mod build_time;
mod busy;
mod child;
pub mod connection;
mod cpu;
mod disk_use;
mod figures;
pub mod fsync;
mod goal;
mod latency;
pub mod load;
mod options;
mod report;
mod resident;
pub mod server;
mod stat;
mod table;
mod turns;

pub use busy::busy;
pub use child::OwnedChild;
pub use cpu::cpu_time;
pub use disk_use::bytes_in;
pub use figures::{Figures, Row};
pub use goal::Goal;
pub use latency::{Latency, Recorder, SharedLatency};
pub use options::Options;
pub use report::{Report, folder};
pub use resident::{peak_mb, process_count, resident_mb};
pub use stat::Stat;
pub use turns::{Measurement, progress, take_turns, take_turns_by};
