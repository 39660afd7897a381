//! The adapter on real NATS servers.

mod conformance;
mod fixture;
mod login;
mod outages;
mod settings;
