//! What sagas, sends and schedules share: timers, slots, and the handling of jobs that fail or hang.

mod downtime;
mod failed_attempts;
mod partial_releases;
mod streaks;
mod supervision;
mod waiting;
