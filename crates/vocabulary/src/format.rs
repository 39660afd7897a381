//! The port to the formats of payloads. Values go in and bytes come out, and the reverse. It also owns the digests of
//! values, and the check that a value can be read back before it is recorded.

mod alike_variants;
mod debug_digest;
mod digest;
pub(crate) mod encoded;
mod loss;
pub(crate) mod read_back;
pub(crate) mod skipped_fields;
pub(crate) mod value_hash;

use std::fmt;

use serde::Serialize;
use serde::de::DeserializeOwned;

pub use self::alike_variants::AlikeVariants;
pub use self::debug_digest::{DebugDigest, DebugOf, NotDebug, debug_redacted};
use self::digest::Digest;
pub use self::encoded::encoded;
pub use self::loss::Loss;
pub use self::read_back::{ReadBack, ReadBackError, read_back, read_back_encoded};
use crate::{Decryption, payload_hash};

/// Encodes and decodes payloads. Formats contain field names, so that messages can evolve.
///
/// The crate `catga` has `MessagePack` and `Json`; a program may implement others.
///
/// Values are read back before they are recorded, and rejected if they have changed: the buffer in which serde
/// reads `flatten`, `tag` and `untagged` has no 128-bit integers and treats each format as human-readable.
///
/// # Contract
/// 1. `decode(encode(x))` equals `x`, where serde can express it.
/// 2. Unknown fields are skipped; missing fields get their serde default.
/// 3. Malformed bytes are an error and never a panic, however long or nested.
pub trait Format: Send + Sync + 'static {
    /// The name, such as `msgpack`.
    const NAME: &'static str;

    /// Appends `value` to `out`.
    ///
    /// # Errors
    /// When the format cannot express the value, such as a map in JSON whose keys are not text.
    fn encode<T: Serialize + ?Sized>(value: &T, out: &mut Vec<u8>) -> Result<(), EncodeError>;

    /// Decodes one value from all of `bytes`.
    ///
    /// # Errors
    /// When the bytes are malformed or encode no such value.
    fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, DecodeError>;

    /// As [`decode`](Self::decode), for bytes that Catga has encoded. They may have personal data.
    #[doc(hidden)]
    #[inline]
    fn decode_stored<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, DecodeError> {
        let _stored = Decryption::allow_stored();
        Self::decode(bytes)
    }

    /// Appends `value` in an alternative form, which [`decode`](Self::decode) accepts too. Returns false if
    /// there is none. Used for values that do not survive [`encode`](Self::encode) and `decode`.
    ///
    /// # Errors
    /// When that form cannot express the value.
    fn encode_otherwise<T: Serialize + ?Sized>(
        value: &T,
        out: &mut Vec<u8>,
    ) -> Result<bool, EncodeError> {
        let _ = (value, out);
        Ok(false)
    }

    /// Hashes the encoded value, independent of the order within maps and sequences, which varies for a
    /// `HashMap` and a `HashSet`. Identifies the retry of a command.
    ///
    /// Digests are stored, so the digests of a format must never change.
    fn digest(bytes: &[u8]) -> u64 {
        match Self::decode::<Digest>(bytes) {
            Ok(Digest(digest)) => digest,
            // The format is not self-describing.
            Err(_) => payload_hash(bytes),
        }
    }
}

/// A type that can be stored and sent: any owned type that derives serde's two traits.
pub trait Wire: Serialize + DeserializeOwned + Send + Sync + 'static {}

impl<T: Serialize + DeserializeOwned + Send + Sync + 'static> Wire for T {}

/// A value could not be encoded.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EncodeError(String);

/// A value could not be decoded.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DecodeError(String);

impl EncodeError {
    /// An error with this reason.
    pub fn new(reason: impl fmt::Display) -> Self {
        Self(reason.to_string())
    }
}

impl DecodeError {
    /// An error with this reason.
    pub fn new(reason: impl fmt::Display) -> Self {
        Self(reason.to_string())
    }
}

crate::format_by!(Display for EncodeError, |error, f| f.write_str(&error.0));

crate::format_by!(Display for DecodeError, |error, f| f.write_str(&error.0));

impl std::error::Error for EncodeError {}
impl std::error::Error for DecodeError {}
