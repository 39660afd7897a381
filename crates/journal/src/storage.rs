//! The storage engine of a replica: segment files, the archive of effects, the index, and
//! checkpoints.

pub(crate) mod archive;
pub(crate) mod archived_segments;
pub(crate) mod checkpoint;
pub(crate) mod compaction;
pub(crate) mod heads;
pub(crate) mod history;
pub(crate) mod index;
mod leftovers;
pub(crate) mod locked_files;
pub(crate) mod numbers;
pub(crate) mod objects;
mod partition;
pub(crate) mod plural;
pub(crate) mod record;
pub(crate) mod rolling_hash;
pub(crate) mod scratch_files;
pub mod segment;
pub(crate) mod stream_walk;
pub(crate) mod summaries;
pub(crate) mod view_files;
pub(crate) mod wide_effect;
