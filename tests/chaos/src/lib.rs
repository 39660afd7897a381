//! Runs processes of the order cluster on one machine and injects faults.
//!
//! [`run`] starts the nodes of a [`Plan`], each with its own network and disk if the machine allows
//! that. Clients share orders and record all requests, several nemeses inject faults at the same
//! time, and an operator requests backups. Then all faults end, every node is read and shut down,
//! backups are restored into new clusters, and the checkers of `catga-check` examine the histories.
//!
//! A [`Workload`] runs a service with sagas, a table, forgetting and compaction instead, on any [`Backend`]:
//! under faults. As a [`Soak`], it places millions of lighter orders, and measures the [`Growth`] of each node.
//!
//! A [`Drill`] causes one disaster, recovers from it as the manual says, and compares each acknowledged order.
//!
//! All of them use the [`harness`](catga_crash_test::harness) of the crash test. Its failure is an error, never a verdict.

mod backups;
mod clients;
mod cluster;
mod command;
mod counts;
mod counts_file;
mod disk;
mod drills;
mod false_acknowledgement;
mod interconnect;
#[cfg(test)]
mod mock_node;
mod name_servers;
mod nemesis;
mod network;
mod nodes;
mod plan;
mod proxies;
mod recovery;
mod report;
mod requests;
mod restores;
mod run;
mod schedule;
mod upgrade;
mod workload;

pub use catga_crash_test::harness::Violation;

pub use self::counts::Counts;
pub use self::counts_file::CountsFile;
pub use self::drills::{Drill, DrillReport};
pub use self::plan::Plan;
pub use self::report::Report;
pub use self::run::run;
pub use self::workload::counts::WorkloadCounts;
pub use self::workload::node::serve_node;
pub use self::workload::soak::growth::Growth;
pub use self::workload::soak::{Load, Soak};
pub use self::workload::{Backend, Happened, Outcome, Trial, Workload};
