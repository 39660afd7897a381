//! What all other layers use: the context of a node, its limits, the types of its status, and the supervisor.

pub(crate) mod context;
pub(crate) mod copied_streams;
pub(crate) mod error_texts;
pub(crate) mod findings;
pub(crate) mod followers;
pub(crate) mod guarded_tags;
pub(crate) mod hex;
pub(crate) mod history_cursor;
pub(crate) mod incidents;
pub(crate) mod late;
pub(crate) mod lifecycle;
pub(crate) mod limits;
pub(crate) mod message_type;
pub(crate) mod metrics;
pub(crate) mod misses;
pub(crate) mod named_files;
pub(crate) mod payload_json;
pub(crate) mod peers;
pub(crate) mod race;
pub(crate) mod retry_after;
pub(crate) mod stamp;
pub(crate) mod start_error;
pub(crate) mod status;
pub(crate) mod supervisor;
pub(crate) mod telemetry;
pub(crate) mod typed_json;
