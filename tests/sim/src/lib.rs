//! Deterministic simulation of whole nodes.
//!
//! A run starts the order service on the real runtime, journal and log: a cluster of three nodes,
//! or a single node. Clocks, disks, network and random choices of the machines follow from one
//! seed. The nemesis injects power cuts, crashes, pauses, partitions, slow links, clock jumps, and
//! full, slow, failing or corrupted disks. Meanwhile clients create, cancel and read orders and
//! retry until they get an answer, and a service whose own code panics runs beside them. Each
//! module of `invariants` checks one guarantee.
//!
//! With `--workload` the nodes run a program that uses every durable feature instead, on any log.
//! With `--applications` three applications call each other, and with `--shards` money moves between shards.
//!
//! `cargo xtask sim --seeds N --from S` runs many seeds; the tests run a fixed set.

mod applications;
mod background;
mod busy_stream;
mod client;
mod cluster;
mod coverage;
mod crash_states;
mod faulty_service;
mod history;
mod invariants;
mod late_retries;
mod log;
mod monitor;
mod nemesis;
mod oracle;
mod order_service;
mod run;
mod single_node;
mod tuning;
mod violation;
mod workload;

pub use applications::coverage::{ApplicationsCoverage, ShardsCoverage};
pub use catga_journal::failpoints::Failpoint;
pub use coverage::{ClusterCoverage, Coverage};
pub use crash_states::{CrashRecording, RetentionRecording, record};
pub use faulty_service::{FROM_NOW, FROM_START, Mode, NodeDeliveries, Trigger};
pub use invariants::{Evaluations, Invariant};
pub use log::Log;
pub use run::{Nodes, Plan, Run, run, run_once};
pub use violation::Violation;
pub use workload::coverage::{Case, WorkloadCoverage};
pub use workload::features::{Feature, Features};
