//! The traits that separate the runtime from a journal, and a replica from a log.

pub(crate) mod annotation;
pub(crate) mod answer_version;
pub(crate) mod compaction;
pub(crate) mod default_reads;
pub(crate) mod effect_search;
pub(crate) mod entry_times;
pub(crate) mod event_scan;
pub(crate) mod fill_level;
pub(crate) mod filter;
pub(crate) mod founding;
pub(crate) mod guarantees;
pub(crate) mod journal;
pub(crate) mod kept_from;
pub(crate) mod log;
pub(crate) mod log_index;
pub(crate) mod log_snapshot;
pub(crate) mod members;
pub(crate) mod objects;
pub(crate) mod page;
pub(crate) mod pending;
pub(crate) mod pieces;
pub(crate) mod recorded_outcome;
pub(crate) mod records;
pub(crate) mod search;
pub(crate) mod status;
pub(crate) mod watermark;
