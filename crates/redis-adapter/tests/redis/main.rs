//! Logs in real Redis servers.

mod conformance;
mod crashes;
mod log;
mod sentinels;
mod settings;
mod tls;
