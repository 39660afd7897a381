//! Catga's log on servers that a team already runs: any store with a compare-and-set append.
//!
//! A [`Store`] holds the [`Tape`]s of one application, and a [`Courier`] carries requests between its nodes. The
//! adapters for NATS, PostgreSQL, Redis and MongoDB implement these ports. [`TapeLog`] is the log on any of them,
//! and [`open()`] starts a journal on it. `docs/internals/tape.md` has the rules.
//!
//! ```
//! use std::sync::Arc;
//!
//! use catga_vocabulary::{Fault, NodeName, Offset, ReadLevel};
//! use catga_host::Host;
//! use catga_tape::{Options, simulated::Server};
//!
//! catga_virtual_host::run(1, async |host| {
//!     let host: Arc<dyn Host> = host;
//!     let name = NodeName::new("node1");
//!     let (store, courier) = Server::new(host.clone(), 1).connect(&host, name.clone());
//!     let options = Options::new("shop", name).with_data_dir("/data");
//!     let node = catga_tape::open(host, store, courier, options).await?;
//!     assert_eq!(node.journal.head(ReadLevel::Linearizable).await?.offset, Offset::ZERO);
//!     node.journal.shutdown().await;
//!     Ok::<_, Fault>(())
//! })?;
//! # Ok::<_, Fault>(())
//! ```

mod port;

pub mod adapter;

// Without I/O.
mod chain;
mod format;
mod pipeline;
mod window;

// A running node.
mod apply;
mod attach;
mod cuts;
mod driver;
mod election;
mod faults;
mod log;
mod messages;
mod peers;
mod read_index;
mod shared;
mod snapshots;
mod stored_checkpoint;
mod tasks;
mod watchdog;
mod watched;

// Starts and restores.
mod data_dir;
mod former_journal;
mod incarnation;
mod open;
mod options;
mod refill;
mod restore;

#[cfg(feature = "conformance")]
pub mod conformance;
#[cfg(any(test, feature = "simulated"))]
pub mod simulated;

pub use data_dir::{DataDir, Inspection};
pub use former_journal::FormerJournal;
pub use incarnation::has_journal;
pub use log::TapeLog;
pub use open::{TapeNode, open};
pub use options::{Options, Timing};
pub use peers::members::Member;
pub use peers::{Peers, RequestHandler};
pub use port::checkpoint_table::CheckpointTable;
pub use port::courier::{Address, CallError, Courier, CourierHandler, InstanceId};
pub use port::error::{StoreError, StoreFailure, WriteError};
pub use port::read_pace::ReadPace;
pub use port::store::{Pointer, Store};
pub use port::tape::{Ends, Records, Space, Tape, TapeProperties};
pub use restore::{back_up_stopped, restore};
pub use stored_checkpoint::keeper::{CheckpointKeeper, KeptCheckpoint};
