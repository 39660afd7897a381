//! Nodes whose journal is on NATS, PostgreSQL or Redis.

mod link_tls;
mod real_servers;
mod starts;
