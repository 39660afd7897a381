//! Commands and queries on one node and on several: keys, streams, guards, forwarding, and changes between releases.

mod direct_appends;
mod ended_streams;
mod forwarding;
mod guards;
mod hot_streams;
mod hot_tags;
mod idempotency;
mod layers;
mod metadata;
mod misspelt_tags;
mod nested_calls;
mod one_stream;
mod queries;
mod read_back;
mod releases;
mod secrets;
mod sessions;
mod snapshots;
mod stream_tenants;
mod tenants;
mod twin_types;
mod unguarded_states;
mod unique_values;
mod void_guards;
