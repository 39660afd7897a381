//! Calls of other systems through `Outside`, configuration and modules.

mod breaker;
mod configuration;
mod fixture;
mod jobs;
mod limits;
mod modules;
mod retries;
mod several_actions;
