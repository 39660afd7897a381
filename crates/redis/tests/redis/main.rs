//! Logs in real Redis servers.

mod conformance;
mod crashes;
mod log;
mod settings;
mod tls;
