//! Nodes whose journal is on NATS, PostgreSQL, Redis or MongoDB.

mod checkpoint_in_database;
mod deployments;
mod durability;
mod link_tls;
mod mongodb;
mod mounted;
mod real_servers;
mod replicas;
mod starts;
