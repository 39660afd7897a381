//! The adapter on real NATS servers.

mod calls;
mod conformance;
mod fixture;
mod inbox;
mod log;
mod login;
mod outages;
mod reloads;
mod settings;
