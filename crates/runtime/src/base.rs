//! What all other layers use: the context of a node, its limits, the types of its status, and the supervisor.

pub(crate) mod limits;
pub(crate) mod named_files;
pub(crate) mod peers;
pub(crate) mod race;
pub(crate) mod status;
pub(crate) mod supervisor;
pub(crate) mod telemetry;
pub(crate) mod lifecycle;
pub(crate) mod start_error;
pub(crate) mod error_texts;
pub(crate) mod misses;
