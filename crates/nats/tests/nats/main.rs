//! The adapter on real NATS servers.

mod fixture;
mod login;
mod outages;
mod settings;
