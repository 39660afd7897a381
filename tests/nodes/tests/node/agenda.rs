//! Sends, schedules, what all jobs share, and the retention of events, on simulated machines.

mod compaction;
mod downtime;
mod ended_streams;
mod failed_attempts;
pub(crate) mod fixture;
mod forgetting;
mod growth;
mod held_retention;
mod holds;
pub(crate) mod ledger;
mod live_data;
mod misses;
mod moved_events;
mod namesakes;
mod provenance;
mod renamed_fields;
mod repeated_messages;
mod restored_on_servers;
mod schedules;
mod sends;
mod snapshots;
mod streaks;
mod supervision;
mod tenants;
mod twin_types;
mod untold;
