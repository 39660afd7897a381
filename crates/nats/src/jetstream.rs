//! The journal in JetStream: a stream for each tape, and one for the pointer.
//!
//! The requests are made here and not by the JetStream module of the client library. Its ordered consumer resumes
//! silently after a reconnect, while a tape must end its readers then; and it repeats no request.

mod api;
mod durability;
pub(crate) mod monitor;
pub(crate) mod reader;
mod settings;
mod store;
mod stream;
mod tape;
pub(crate) mod version;
