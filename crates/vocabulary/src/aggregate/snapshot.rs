use std::any::{Any, type_name};
use std::fmt;
use std::sync::Arc;

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::format::skipped_fields::{decode_with_loss, lost_variant};
use crate::{Checkpointed, DebugDigest, DecodeError, EncodeError, Equality, Format, Loss};

type AnyState = dyn Any + Send + Sync;

/// Encodes and decodes the snapshots of an [aggregate](crate::Aggregate::SNAPSHOTS).
#[derive(Clone, Copy)]
pub struct SnapshotCodec {
    type_name: fn() -> &'static str,
    encode: fn(&Self, &AnyState) -> Result<Vec<u8>, EncodeError>,
    decode: fn(&[u8]) -> Result<Arc<AnyState>, DecodeError>,
    digest: Option<DebugDigest>,
    equality: Option<Equality>,
}

impl SnapshotCodec {
    /// The codec of the state `A` in the format `F`.
    pub const fn of<A: Serialize + DeserializeOwned + Send + Sync + 'static, F: Format>() -> Self {
        Self {
            type_name: type_name::<A>,
            encode: encode::<A, F>,
            decode: |bytes| Ok(Arc::new(A::restore_as::<F>(bytes)?)),
            digest: None,
            equality: None,
        }
    }

    /// Encodes only states whose decoded copy has the same `digest`, and is equal by `equality`.
    #[must_use]
    pub const fn compared_by(
        self,
        digest: Option<DebugDigest>,
        equality: Option<Equality>,
    ) -> Self {
        Self { digest, equality, ..self }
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
        (self.encode)(self, state)
    }

    /// What the decoded `copy` of `state` may have lost. `of_layout` is what its decoding has shown.
    pub(crate) fn loss(
        &self,
        state: &dyn Any,
        copy: &dyn Any,
        of_layout: Option<Loss>,
    ) -> Option<Loss> {
        let has_same_debug = self.digest.map(|digest| digest.are_same(state, copy));
        // A state with a NaN is not equal to itself either.
        let differs = |are_equal: Equality| !are_equal(state, copy) && are_equal(state, state);
        Loss::judge(of_layout, has_same_debug)
            .or_else(|| self.equality.is_some_and(differs).then_some(Loss::Difference))
    }

    /// Decodes a state. Panics of the program are not caught.
    ///
    /// # Errors
    /// When the bytes cannot be decoded.
    pub fn decode(&self, bytes: &[u8]) -> Result<Arc<AnyState>, DecodeError> {
        (self.decode)(bytes)
    }
}

fn encode<A: Serialize + DeserializeOwned + 'static, F: Format>(
    codec: &SnapshotCodec,
    state: &AnyState,
) -> Result<Vec<u8>, EncodeError> {
    let state: &A =
        state.downcast_ref().ok_or_else(|| EncodeError::new("the state has another type"))?;
    let bytes = state.save_as::<F>()?;
    let (copy, of_layout) = decode_with_loss::<F, A>(&bytes).map_err(EncodeError::new)?;
    match codec.loss(state, &copy, of_layout).or_else(lost_variant::<A>) {
        Some(loss) => Err(EncodeError::new(loss)),
        None => Ok(bytes),
    }
}

impl fmt::Debug for SnapshotCodec {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("SnapshotCodec").field(&self.type_name()).finish()
    }
}
