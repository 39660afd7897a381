//! Tables and logs in real PostgreSQL servers.

mod conformance;
mod connections;
mod crashes;
mod foreign_changes;
mod former_versions;
mod log;
mod proxy;
mod queries;
mod table;
mod tls;
mod values;
