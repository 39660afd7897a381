//! Serializes the whole engine. Engines with equal states have equal checkpoints.
//!
//! Layout, with 64-bit little-endian numbers and length-prefixed texts and values: the magic and the format
//! version; the numbers of the engine; nodes with their starts and sessions; idempotency keys, oldest first;
//! from engine version 8 on, the last events, sorted by name; streams, records and tags, each sorted by name; the
//! idempotency keys of the state, sorted, if there are any; and the XXH3 of all that.
//! Expired ids and keys are left out.

mod bytes;
mod read;
mod write;

const MAGIC: &[u8; 8] = b"catgaeng";

/// The version of the layout.
const FORMAT: u64 = 1;

/// The maximum offset or version. Larger values are treated as corrupt, which rules out overflows.
const NUMBER_MAX: u64 = 1 << 62;

/// Why a checkpoint cannot be restored.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum RestoreError {
    /// The bytes do not begin like a checkpoint.
    #[error("not a checkpoint of an engine")]
    NotACheckpoint,
    /// The checkpoint has another format.
    #[error("a checkpoint of format {found}, and this release reads format {FORMAT}")]
    Format {
        /// The format of the checkpoint.
        found: u64,
    },
    /// The checksum differs.
    #[error("the checkpoint is corrupt: its checksum differs")]
    Checksum,
    /// The checkpoint has a newer engine version.
    #[error("a checkpoint of engine version {version}, which this release does not support")]
    NewerEngine {
        /// The engine version.
        version: u32,
    },
    /// A value is missing, out of range or out of order.
    #[error("the checkpoint is corrupt: impossible {what}")]
    Corrupt {
        /// The name of the value.
        what: &'static str,
    },
}
