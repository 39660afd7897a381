//! What a service can use, on whole nodes: commands, queries, projections, subscribers, jobs and bridges.
//!
//! The modules are one program, because each program compiles the generic code of a node again.

mod attempts;
mod checkpoints;
mod command_versions;
mod commands;
mod defaults;
mod downgrades;
mod durable;
mod error_texts;
mod former_names;
mod guards;
mod handler_kinds;
mod history;
mod hot_streams;
mod hot_tags;
mod ignored_fields;
mod incomplete_guards;
mod index_names;
mod large_views;
mod layers;
mod lifecycle;
mod metadata;
mod misspelt_tags;
mod node_subscribers;
mod one_stream;
mod outages;
mod outside_writes;
mod personal_data;
mod projections;
mod queries;
mod renamed_rejections;
mod renamed_routes;
mod restarts;
mod sessions;
mod stalls;
mod startup;
mod stream_tenants;
mod subscriber_tx;
mod subscribers;
mod table_statements;
mod tables;
mod undeclared_changes;
mod unguarded_states;
mod unique_values;
mod unknown_events;
mod view_copies;
mod void_guards;

mod agenda;
mod bridges;
mod file_modes;
mod golden;
mod outside;
mod read_back;
mod sagas;
