//! Catga in PostgreSQL: tables that all nodes share, the log of an application, and commands that transactions send.
//!
//! [`Postgres`] implements the port [`TableBackend`](catga_vocabulary::TableBackend), and opens the
//! [`Store`](catga_tape::Store) of an application and the [`Registry`] of its processes. Programs use it through the
//! feature `postgres` of the crate `catga`.
//!
//! An idle node polls the journal each second, and an idle inbox polls its table every 55 ms. Catga does not use
//! `NOTIFY`, which would take a global lock in each commit of the program.
//!
//! A linearizable read writes no row. With synchronous standbys, it locks one row and waits for them, so that a
//! replaced primary cannot answer it.
//!
//! # Connection strings
//!
//! A connection string has the parameters of libpq 18, and those that Supabase and sqlx add. It differs from libpq in
//! these ways:
//!
//! - With several hosts, a node always uses the one that accepts writes.
//! - `connect_timeout` is 5 s. A silent connection ends after 25 s, unless `keepalives_…` and `tcp_user_timeout` say
//!   otherwise.
//! - `PGTZ`, `PGDATESTYLE` and `PGGEQO` are not read, since all nodes must fold alike.
//! - A node refuses GSSAPI, OAuth, services in LDAP, and keys that need `sslpassword`.
//! - A revocation list must have version 2, and needs certificates of version 3.
//!
//! Each connection reads the password file and the certificates again, so they can be renewed without a restart. A node
//! that detects a pooler prepares no named statements, so tables fold more slowly; `pgbouncer=true` forces that mode.
//!
//! The tests use PostgreSQL 15 and PgBouncer 1.18. They cover the connection strings of Neon, Supabase, RDS, Azure and
//! Cloud SQL, but have not run against those services.
//!
//! # Logical replication
//!
//! The database may have a publication `for all tables`, as Debezium creates it: Catga sets `replica identity full` on
//! its tables that lack a primary key. Such a publication includes the journal and the secret of the nodes, so exclude
//! the schema `catga_APP` in its consumer.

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
