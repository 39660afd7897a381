//! Sends, schedules, sagas and the retention of events on simulated machines.

mod causes;
mod children;
mod cluster;
mod compaction;
mod compensation;
mod ended_streams;
mod events;
mod fixture;
mod forgetting;
mod holds;
mod ledger;
mod long_lives;
mod matching;
mod misses;
mod past_schemas;
mod pauses;
mod provenance;
mod random_functions;
mod releases;
mod rules;
mod schedules;
mod sends;
mod snapshots;
mod steps;
