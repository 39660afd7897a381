//! Commands that run later: the sends of a transaction, with their keys and limits, and schedules.

mod delivery;
mod golden;
mod keys;
mod limits;
mod schedules;
mod untold;
