use std::any::{Any, type_name};
use std::fmt;
use std::sync::Arc;

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::{Checkpointed, DebugDigest, DecodeError, EncodeError, Format};

type AnyState = dyn Any + Send + Sync;

/// Encodes and decodes the snapshots of an [aggregate](crate::Aggregate::SNAPSHOTS).
#[derive(Clone, Copy)]
pub struct SnapshotCodec {
    type_name: fn() -> &'static str,
    encode: fn(&AnyState) -> Result<Vec<u8>, EncodeError>,
    decode: fn(&[u8]) -> Result<Arc<AnyState>, DecodeError>,
    digest: Option<DebugDigest>,
}

impl SnapshotCodec {
    /// The codec of the state `A` in the format `F`.
    pub const fn of<A: Serialize + DeserializeOwned + Send + Sync + 'static, F: Format>() -> Self {
        Self {
            type_name: type_name::<A>,
            encode: |state| match state.downcast_ref::<A>() {
                Some(state) => {
                    let bytes = state.save_as::<F>()?;
                    match A::unsaved_struct_as::<F>(&bytes) {
                        None => Ok(bytes),
                        Some(crate::CONVERTED_ONE_WAY) => Err(EncodeError::new(
                            "a field has `serialize_with` and no `deserialize_with`, so a snapshot may change it",
                        )),
                        Some(name) => Err(EncodeError::new(format_args!(
                            "`{name}` has a field that serde skips or an `untagged` variant, which a snapshot would lack"
                        ))),
                    }
                }
                None => Err(EncodeError::new("the state has another type")),
            },
            decode: |bytes| Ok(Arc::new(A::restore_as::<F>(bytes)?)),
            digest: None,
        }
    }

    /// Encodes only states whose decoded copy has the same `digest`.
    #[must_use]
    pub const fn compared_by(self, digest: Option<DebugDigest>) -> Self {
        Self { digest, ..self }
    }

    /// Distinguishes the types of states within one build.
    pub fn type_name(&self) -> &'static str {
        (self.type_name)()
    }

    /// Encodes a state. Panics of the program are not caught.
    ///
    /// # Errors
    /// When it cannot be encoded, or would be decoded as another value.
    pub fn encode(&self, state: &AnyState) -> Result<Vec<u8>, EncodeError> {
        let bytes = (self.encode)(state)?;
        let differs = |digest: DebugDigest| {
            self.decode(&bytes).is_ok_and(|copy| digest(&*copy) != digest(state))
        };
        if self.digest.is_some_and(differs) {
            return Err(EncodeError::new("serde skips or converts a value that `Debug` shows"));
        }
        Ok(bytes)
    }

    /// Decodes a state. Panics of the program are not caught.
    ///
    /// # Errors
    /// When the bytes cannot be decoded.
    pub fn decode(&self, bytes: &[u8]) -> Result<Arc<AnyState>, DecodeError> {
        (self.decode)(bytes)
    }
}

impl fmt::Debug for SnapshotCodec {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("SnapshotCodec").field(&self.type_name()).finish()
    }
}
