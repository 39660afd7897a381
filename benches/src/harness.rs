//! Shared parts of all benchmarks: alternating rounds, results, the table and the file.

mod alloc;
mod busy;
mod child;
mod cpu;
mod disk_use;
mod figures;
pub(crate) mod fsync;
mod goal;
mod latency;
pub(crate) mod load;
mod measure;
mod options;
mod report;
mod resident;
pub(crate) mod server;
mod table;
mod turns;

pub(crate) use self::alloc::CountingAllocator;
pub(crate) use self::busy::busy;
pub(crate) use self::child::OwnedChild;
pub(crate) use self::cpu::{MachineTime, cpu_time};
pub(crate) use self::disk_use::bytes_in;
pub(crate) use self::figures::{Figures, Row};
pub(crate) use self::goal::Goal;
pub(crate) use self::latency::{Latency, Recorder, SharedLatency};
pub(crate) use self::measure::{Cost, measured};
pub(crate) use self::options::Options;
pub(crate) use self::report::{Report, folder};
pub(crate) use self::resident::{process_count, resident_mb};
pub(crate) use self::turns::{Measurement, progress, take_turns, take_turns_by};
