//! The tables of Catga in SQLite: each node has a file of its own for each table, beside its journal.
//!
//! [`Sqlite`] implements the port [`TableBackend`](catga_vocabulary::TableBackend). Programs use it through the feature
//! `sqlite` of the crate `catga`.

mod backend;
mod checksum;
mod connection_state;
mod copies;
mod definitions;
mod error;
mod files;
mod location;
mod log_limit;
mod query;
mod scrub;
mod statement_timer;
mod statements;
mod store;
mod temporary_files;
mod values;

pub use backend::Sqlite;
