//! Cluster subscribers: one node owns each at a time and records effect and cursor atomically.
//! Three nodes with changing leaders.

mod fixture;

mod bad_events;
mod cursor;
mod dead_letters;
mod event_times;
mod long_queues;
mod outages;
mod ownerless;
mod ownership;
mod pausing;
mod random_faults;
mod start_position;
