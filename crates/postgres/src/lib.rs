//! Catga in PostgreSQL: tables that all nodes share, and the log of an application.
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

mod log;
mod tables;

pub use backend::Postgres;
pub use log::registry::{Registration, Registry};
