//! Calls of other systems through `Outside`, on a virtual clock.

mod breaker;
mod fixture;
mod jobs;
mod limits;
mod retries;
