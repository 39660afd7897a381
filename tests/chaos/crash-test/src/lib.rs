//! Crash tests: clients place orders while the service is killed and restarted, and every
//! acknowledged order is read back afterwards. They are built on the [`harness`] of all tests of processes.
//!
//! Clients start at different nodes, and switch to the next node when a request fails. A client
//! repeats an unanswered request under its idempotency key until it is answered, so the [`Ledger`]
//! ends with exactly one answer for each key. [`run`] executes a [`Plan`] of kills and returns the
//! [`Report`]; [`audit`] reads the orders of a ledger back from every node.

mod anomalies;
mod audit;
mod comparison;
mod counters;
mod demo;
pub mod harness;
mod ledger;
mod order_client;
mod outages;
mod plan;
mod report;
mod rolling_restart;
mod run;

pub use self::anomalies::{Anomaly, Findings};
pub use self::audit::audit;
pub use self::comparison::compare_nodes;
pub use self::demo::{Demo, demo};
pub use self::ledger::{AcknowledgedOrder, Acknowledgement, ClientRecord, Ledger};
pub use self::plan::{Kill, KillTiming, Plan, Target};
pub use self::report::Report;
pub use self::rolling_restart::{RollingRestart, rolling_restart, rolling_upgrade};
pub use self::run::{Progress, run};
