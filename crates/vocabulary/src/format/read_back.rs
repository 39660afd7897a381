use std::fmt;

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::fault::quote::QUOTE;
use crate::format::encoded::Buffer;
use crate::format::value_hash::{changed_field, value_hash};
use crate::{DecodeError, EncodeError, Fault, FaultCode, Format};

/// An encoded value, and the result of decoding it again.
#[derive(Clone, Debug)]
pub struct ReadBack<T> {
    /// The encoded value.
    pub bytes: Bytes,
    /// The decoded value.
    pub value: T,
}

/// Encodes `value` in the format `F` and decodes it again.
///
/// # Errors
/// When the value cannot be encoded, or is decoded as another value.
pub fn read_back<F, T>(value: &T) -> Result<ReadBack<T>, ReadBackError>
where
    F: Format,
    T: Serialize + DeserializeOwned,
{
    let mut buffer = Buffer::take();
    let value = write_readable::<F, T>(value, &mut buffer.0)?;
    Ok(ReadBack { bytes: Bytes::copy_from_slice(&buffer.0), value })
}

/// Like [`read_back`], for a value that [`Format::encode`] has encoded as `bytes`.
///
/// # Errors
/// When the bytes are not decoded as `value`.
pub fn read_back_encoded<F, T>(value: &T, bytes: &Bytes) -> Result<ReadBack<T>, ReadBackError>
where
    F: Format,
    T: Serialize + DeserializeOwned,
{
    match read_as::<F, T>(value, bytes) {
        Ok(read) => Ok(ReadBack { bytes: bytes.clone(), value: read }),
        Err(error) => {
            let mut buffer = Buffer::take();
            let value = write_alternative::<F, T>(value, &mut buffer.0, error)?;
            Ok(ReadBack { bytes: Bytes::copy_from_slice(&buffer.0), value })
        }
    }
}

/// Encodes `value` into the empty `out`, in the first form of `F` that decodes to the same value, which is
/// returned.
pub(crate) fn write_readable<F, T>(value: &T, out: &mut Vec<u8>) -> Result<T, ReadBackError>
where
    F: Format,
    T: Serialize + DeserializeOwned,
{
    F::encode(value, out).map_err(ReadBackError::Unencodable)?;
    match read_as::<F, T>(value, out) {
        Err(error) => write_alternative::<F, T>(value, out, error),
        read => read,
    }
}

/// Encodes `value` anew into `out`, in the alternative form of `F`. `error` is that of the first form.
#[cold]
fn write_alternative<F, T>(
    value: &T,
    out: &mut Vec<u8>,
    error: ReadBackError,
) -> Result<T, ReadBackError>
where
    F: Format,
    T: Serialize + DeserializeOwned,
{
    out.clear();
    let Ok(true) = F::encode_otherwise(value, out) else { return Err(error) };
    let read = read_as::<F, T>(value, out);
    match (&read, &error) {
        // If both forms are unreadable, the alternative one names the actual cause.
        (Ok(_), _) | (Err(ReadBackError::Unreadable(_)), ReadBackError::Unreadable(_)) => read,
        _ => Err(error),
    }
}

/// Decodes `bytes` and checks that the result equals `value`.
fn read_as<F, T>(value: &T, bytes: &[u8]) -> Result<T, ReadBackError>
where
    F: Format,
    T: Serialize + DeserializeOwned,
{
    match F::decode_stored::<T>(bytes) {
        Ok(read) if value_hash(&read) == value_hash(value) => Ok(read),
        Ok(read) => Err(ReadBackError::Changed { field: changed_field(value, &read) }),
        Err(error) => Err(ReadBackError::Unreadable(error)),
    }
}

/// Why a value cannot be recorded.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ReadBackError {
    /// The value cannot be encoded.
    Unencodable(EncodeError),
    /// The encoded value cannot be decoded.
    Unreadable(DecodeError),
    /// The encoded value is decoded as another value.
    Changed {
        /// The field that differs, if it has a name.
        field: Option<String>,
    },
}

impl ReadBackError {
    /// The fault of a command that would record the value; `what` names it.
    #[cold]
    pub fn fault(&self, what: impl fmt::Display) -> Fault {
        let code = match self {
            Self::Unencodable(_) => FaultCode::Internal,
            Self::Unreadable(_) | Self::Changed { .. } => FaultCode::Unreadable,
        };
        Fault::new(code, format!("{what} {self}"))
    }
}

/// Completes a sentence that begins with the name of the value.
impl fmt::Display for ReadBackError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unencodable(error) => write!(f, "cannot be encoded{QUOTE}{error}"),
            Self::Unreadable(error) => write!(
                f,
                "cannot be read back{QUOTE}{error}. Within `tag`, `flatten` and `untagged` write \
                 `#[serde(with = \"catga::text\")]`"
            ),
            Self::Changed { field } => {
                f.write_str("is read back as another value")?;
                if let Some(field) = field {
                    write!(f, "{QUOTE}`{field}` differs")?;
                }
                f.write_str(
                    ". `Some(None)` and `Some(())` are read as `None`, and a variant of an \
                     `untagged` enum may be read as an earlier one: use an enum that names each of \
                     its variants. A field that serde skips or changes when it reads must not be \
                     written",
                )
            }
        }
    }
}

impl std::error::Error for ReadBackError {}
