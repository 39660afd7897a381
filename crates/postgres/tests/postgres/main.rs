//! Tables and logs in real PostgreSQL servers.

mod blocks;
mod both;
mod conformance;
mod connections;
mod crashes;
mod current;
mod foreign_changes;
mod former_versions;
mod libpq;
mod lists;
mod log;
mod pages;
mod pooler;
mod proxy;
mod publications;
mod queries;
mod table;
mod tls;
mod values;
