//! Conformance suites that test the numbered contracts of the ports against a real server.
//!
//! The author of an adapter describes it as a [`Subject`], and runs [`store_suite`] and [`tape_suite`]. A check that
//! fails panics with the port and the number of its rule, such as `tape 2`. A courier has [`courier_suite`].
//! [`log_suite`] runs the whole log on the adapter, [`crash_suite`] kills its server, and [`stall_suite`] suspends it.
//!
//! ```no_run
//! # use std::sync::Arc;
//! # use catga_host::Host;
//! use catga_tape::Store;
//! use catga_tape::conformance::{Subject, store_suite, tape_suite};
//!
//! # async fn example(host: Arc<dyn Host>, connect: fn(&str) -> Arc<dyn Store>) {
//! let subject = Subject::new(host, move |app| async move { connect(&app) });
//! store_suite(&subject).await;
//! tape_suite(&subject).await;
//! # }
//! ```

mod subject;

mod courier;
mod crashes;
mod log;
mod store;
mod tape;
mod tape_reads;
mod tape_writes;

pub use courier::courier_suite;
pub use crashes::{crash_suite, stall_suite};
pub use log::log_suite;
pub use store::store_suite;
pub use subject::{Subject, assert_unusable, record};
pub use tape::tape_suite;
