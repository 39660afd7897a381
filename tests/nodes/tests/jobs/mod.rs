//! Commands that run later: the sends of a transaction, with their keys and limits, and schedules.

mod delivery;
mod failure_events;
mod golden;
mod golden_policies;
mod keys;
mod limits;
mod or_else;
mod or_else_remote;
mod policies;
mod progress;
mod recurring;
mod schedules;
mod states;
mod untold;
