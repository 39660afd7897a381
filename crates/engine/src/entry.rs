use bytes::Bytes;
use catga_vocabulary::Timestamp;

use crate::{Effect, codec};

/// The maximum size of an encoded entry, since logs and transports keep whole entries in memory.
pub const MAX_ENTRY_BYTES: usize = 64 * 1024 * 1024;

/// The maximum number of effects in an entry, so that a decoded entry is not much larger than its bytes.
pub const MAX_ENTRY_EFFECTS: usize = 64 * 1024;

/// A log entry: a batch of effects and the elapsed time.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Entry {
    /// The engine version that a node must support to apply the entry.
    pub engine: u32,
    /// The time since the previous entry, in milliseconds of the leader's monotonic clock.
    pub elapsed_ms: u64,
    /// The leader's wall clock.
    pub wall: Timestamp,
    /// The effects, in the order in which they are applied.
    pub effects: Vec<Effect>,
}

impl Entry {
    /// Encodes the entry. Beyond [`MAX_ENTRY_BYTES`] or [`MAX_ENTRY_EFFECTS`] it could not be decoded again.
    pub fn encode(&self) -> Bytes {
        self.encode_after(Vec::new())
    }

    /// Appends the encoded entry to `before`.
    pub fn encode_after(&self, before: Vec<u8>) -> Bytes {
        codec::encode(self, before).into()
    }

    /// Decodes an entry. Payloads, answers and values share `bytes` without a copy.
    ///
    /// # Errors
    /// When the entry exceeds a limit, is malformed, or needs a newer engine version to be decoded.
    pub fn decode(bytes: &Bytes) -> Result<Self, DecodeEntryError> {
        codec::decode(bytes)
    }
}

/// Why an entry cannot be decoded. A node that cannot decode a committed entry must stop.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum DecodeEntryError {
    /// More than [`MAX_ENTRY_BYTES`].
    #[error("an entry of {bytes} bytes is over the limit of {MAX_ENTRY_BYTES}")]
    TooLarge {
        /// The actual number.
        bytes: usize,
    },
    /// More than [`MAX_ENTRY_EFFECTS`].
    #[error("an entry of {effects} effects is over the limit of {MAX_ENTRY_EFFECTS}")]
    TooManyEffects {
        /// The actual number.
        effects: usize,
    },
    /// The bytes are malformed.
    #[error("malformed entry: it has {reason}")]
    Malformed {
        /// What is malformed.
        reason: &'static str,
    },
    /// A required field is missing or of an unknown kind.
    #[error("an entry with a missing or unknown {field}")]
    Unknown {
        /// The field.
        field: &'static str,
    },
    /// A field has an invalid value.
    #[error("an entry with an invalid {field}")]
    Invalid {
        /// The field.
        field: &'static str,
    },
    /// The entry needs a newer engine version to be decoded.
    #[error("an entry of engine version {engine}, which this release does not support")]
    NewerEngine {
        /// The entry's engine version.
        engine: u32,
    },
}
