//! Catga in PostgreSQL: tables that all nodes share, the log of an application, and commands that transactions send.
//!
//! [`Postgres`] implements the port [`TableBackend`](catga_core::TableBackend), and opens the
//! [`Store`](catga_tape::Store) of an application and the [`Registry`] of its processes. Programs use it through the
//! feature `postgres` of the crate `catga`.

mod backend;
mod error;
mod location;
mod reason;
mod server;
mod session;
mod tls;

mod commands;
mod log;
mod tables;

pub use backend::Postgres;
pub use commands::{PostgresCommands, SentRow};
pub use log::registry::{Registration, Registry};
