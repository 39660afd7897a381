//! What reads the journal, on whole nodes: projections, tables, subscribers and bridges.

mod bridges;
mod checkpoints;
mod incomplete_guards;
mod large_views;
mod node_subscribers;
mod outside_writes;
mod projections;
mod subscriber_tx;
mod subscribers;
mod table_statements;
mod tables;
mod unknown_events;
mod view_copies;
mod wrapped_errors;
