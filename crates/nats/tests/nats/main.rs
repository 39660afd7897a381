//! The adapter on real NATS servers.

mod conformance;
mod fixture;
mod log;
mod login;
mod outages;
mod reloads;
mod settings;
