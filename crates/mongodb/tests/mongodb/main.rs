//! Logs in real replica sets of MongoDB. A server takes seconds to start, so each test runs several checks on its own.

mod conformance;
mod crashes;
mod log;
mod settings;
mod tls;
