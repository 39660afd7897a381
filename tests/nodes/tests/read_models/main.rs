//! Projections and tables on whole nodes, with their checkpoints, provenance and copies.

mod checkpoints;
mod incomplete_guards;
mod indexes;
mod large_views;
mod outside_writes;
mod projections;
mod provenance;
mod table_statements;
mod tables;
mod view_copies;

// These folders are no programs, since each program compiles the generic code of a node again.
#[path = "../subscribers/mod.rs"]
mod subscribers;
