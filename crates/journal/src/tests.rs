//! Tests of the crate as a whole, including the conformance suites.

mod memory_log;

mod backups;
mod checkpointing;
mod compaction;
mod compression;
mod effect_waits;
mod failure;
mod forgetting;
mod in_doubt;
mod keys;
mod model;
mod pages;
pub(crate) mod replica;
pub(crate) mod scripted;
mod snapshot_transfers;
pub(crate) mod snapshots;
mod summaries;

pub(crate) mod full_disk;
pub(crate) mod random_effects;
