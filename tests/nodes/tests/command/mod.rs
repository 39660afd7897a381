//! Commands and queries on one node and on several: keys, streams, guards, forwarding, and changes between releases.

mod direct_appends;
mod ended_streams;
mod forwarding;
mod guards;
mod hot_streams;
mod hot_tags;
mod idempotency;
mod key_types;
mod layers;
mod metadata;
mod nested_calls;
mod one_stream;
mod overrun_stream;
mod queries;
mod read_back;
mod read_guards;
mod releases;
mod running_ahead;
mod secrets;
mod sessions;
mod snapshots;
mod stream_tenants;
mod tenants;
mod twin_types;
mod unique_values;
