//! Turns answers and faults into responses: replies, problem documents, pages and streams.

pub(crate) mod error_style;
pub(crate) mod etag;
pub(crate) mod event_json;
pub(crate) mod location;
pub(crate) mod page;
pub(crate) mod problem;
pub(crate) mod reconnect;
pub(crate) mod reply;
pub(crate) mod saga_accepted;
pub(crate) mod side_effects;
pub(crate) mod sse;
