//! Catga's log on servers that a team already runs: any store with a compare-and-set append.
//!
//! A [`Store`] holds the [`Tape`]s of one application, and a [`Courier`] carries requests between its nodes. The
//! adapters for NATS, PostgreSQL and Redis implement these ports.

mod port;

#[cfg(feature = "conformance")]
pub mod conformance;

pub use port::courier::{Address, CallError, Courier, CourierHandler, Life};
pub use port::store::{Pointer, Store, StoreError};
pub use port::tape::{Ends, Records, Tape, TapeProperties, WriteError};
