//! The log of an application, behind the ports [`Store`](catga_tape::Store) and [`Tape`](catga_tape::Tape).
//!
//! No statement relies on the state of a session: none is prepared by name, and settings last for one transaction.
//! So a pooler such as PgBouncer may give each transaction another connection.

pub(crate) mod registry;
pub(crate) mod store;

mod checkpoint_table;
mod confirmed_end;
mod connections;
mod error;
mod names;
mod reader;
mod settings;
pub(crate) mod tape;
