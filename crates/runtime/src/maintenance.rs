//! Keeps the journal small, current and lawful: retention, compaction, engine versions, erasure and backups.

pub(crate) mod backups;
pub(crate) mod database_checkpoint;
pub(crate) mod open_work;
mod own_effect;
mod part;
pub(crate) mod people;
pub(crate) mod rehearsal;
pub(crate) mod retention;
pub(crate) mod unknown_events;
pub(crate) mod upgrades;
