//! The journal in JetStream: a stream for each tape, and one for the pointer.
//!
//! This module sends its own requests instead of using the client library's JetStream module. That module retries no
//! request, and its ordered consumer resumes silently after a reconnect, when a tape must end its readers.

mod api;
mod durability;
pub(crate) mod marker;
pub(crate) mod monitor;
pub(crate) mod reader;
mod settings;
mod store;
mod stream;
mod tape;
pub(crate) mod version;
