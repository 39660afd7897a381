//! The foundation that all other modules of the runtime use: the shared state of a node, its health, and the
//! supervision of its background work.
//!
//! Begin with [`context`], which every part of a node holds, and then [`supervisor`].
//!
//! | subject | modules |
//! |---|---|
//! | the state that all parts share | [`context`], [`peers`], [`limits`], [`tenant_rules`] |
//! | start and shutdown | [`start_error`], [`late`], [`lifecycle`], [`part`] |
//! | running background work | [`supervisor`], [`race`] |
//! | the error of an attempt, and its retry | [`work_error`], [`attempt_failure`], [`retry_hints`], [`dead_letter`] |
//! | the texts of errors | [`error_texts`], [`error_pattern`], [`stored_texts`] |
//! | health and measurements | [`findings`], [`status`], [`metrics`], [`telemetry`] |
//! | how recent a read is | [`reads`] |
//! | the keys that other systems get | [`key_stamps`] |
//! | reading the history | [`history_cursor`], [`followers`], [`forgotten`], [`misses`], [`search_text`] |
//! | checks of names and stored data | [`message_type`], [`stamp`], [`unknown_name`] |
//! | streams of other applications and shards | [`copied_streams`], [`placement`], [`shard_rule`] |
//! | encodings and files | [`payload_json`], [`typed_json`], [`named_files`] |

pub(crate) mod attempt_failure;
pub(crate) mod context;
pub(crate) mod copied_streams;
pub(crate) mod dead_letter;
pub(crate) mod error_pattern;
pub(crate) mod error_texts;
pub(crate) mod failure_events;
pub(crate) mod findings;
pub(crate) mod followers;
pub(crate) mod forgotten;
pub(crate) mod history_cursor;
pub(crate) mod key_stamps;
pub(crate) mod late;
pub(crate) mod lifecycle;
pub(crate) mod limits;
pub(crate) mod message_type;
pub(crate) mod metrics;
pub(crate) mod misses;
pub(crate) mod named_files;
pub(crate) mod part;
pub(crate) mod payload_json;
pub(crate) mod peers;
pub(crate) mod placement;
pub(crate) mod race;
pub(crate) mod reads;
pub(crate) mod retry_hints;
pub(crate) mod search_text;
pub(crate) mod shard_rule;
pub(crate) mod stamp;
pub(crate) mod start_error;
pub(crate) mod status;
pub(crate) mod stored_texts;
pub(crate) mod supervisor;
pub(crate) mod telemetry;
pub(crate) mod tenant_rules;
pub(crate) mod typed_json;
pub(crate) mod unknown_name;
pub(crate) mod work_error;
