//! Encodes the states that are stored beside the indexes.
//!
//! A snapshot is rare, so its codec can afford to search the whole type for variants that are written alike. A state
//! of an indexed aggregate is encoded after each command, so only the first state gets that search.

use std::any::Any;
use std::marker::PhantomData;

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::format::skipped_fields::decode_with_loss;
use crate::format::value_hash::value_hash;
use crate::{DebugDigest, Format, SnapshotCodec};

/// Compares two states of one type.
pub type Equality = fn(&dyn Any, &dyn Any) -> bool;

/// Gives generated code the [`Equality`] of `T`, if `T` has one: an inherent constant hides that of [`NotPartialEq`].
#[derive(Debug)]
pub struct EqualityOf<T>(PhantomData<T>);

impl<T: PartialEq + 'static> EqualityOf<T> {
    /// That of `PartialEq`.
    pub const EQUALITY: Option<Equality> =
        Some(|one, other| one.downcast_ref::<T>() == other.downcast_ref::<T>());
}

/// Stands in for [`EqualityOf::EQUALITY`] if the type has no `PartialEq`.
pub trait NotPartialEq {
    /// Always none.
    const EQUALITY: Option<Equality> = None;
}

impl<T> NotPartialEq for EqualityOf<T> {}

/// The state of an aggregate with indexes, in the format `F`.
///
/// With this trait, a state without serde's derives gets one error that names the index, and not one for each derive.
#[diagnostic::on_unimplemented(
    message = "`{Self}` has an index, so its states are stored",
    label = "it needs serde's `Serialize` and `Deserialize`",
    note = "derive both: `#[derive(Clone, Serialize, Deserialize)]`"
)]
pub trait StoredState<F> {
    /// Its codec.
    const CODEC: StateCodec;
}

#[diagnostic::do_not_recommend]
impl<A: Serialize + DeserializeOwned + Send + Sync + 'static, F: Format> StoredState<F> for A {
    const CODEC: StateCodec = StateCodec {
        snapshots: SnapshotCodec::of::<A, F>(),
        encode_further: encode_further::<A, F>,
        encoded_size: |state| {
            let mut bytes = Vec::new();
            F::encode(state.downcast_ref::<A>()?, &mut bytes).ok()?;
            Some(bytes.len())
        },
    };
}

/// Encodes and decodes the states of an aggregate with indexes.
#[derive(Clone, Copy, Debug)]
pub struct StateCodec {
    /// Decodes the states, and has the checks that snapshots get.
    pub snapshots: SnapshotCodec,
    encode_further: fn(&Self, &dyn Any) -> Option<Vec<u8>>,
    encoded_size: fn(&dyn Any) -> Option<usize>,
}

impl StateCodec {
    /// See [`SnapshotCodec::compared_by`].
    #[must_use]
    pub const fn compared_by(
        self,
        digest: Option<DebugDigest>,
        equality: Option<Equality>,
    ) -> Self {
        Self { snapshots: self.snapshots.compared_by(digest, equality), ..self }
    }

    /// Encodes a state once [`SnapshotCodec::encode`] has accepted another. Returns none if the state may be decoded
    /// as another value.
    pub fn encode_further(&self, state: &dyn Any) -> Option<Vec<u8>> {
        (self.encode_further)(self, state)
    }

    /// The size of the encoded state, even if it would be decoded as another value.
    pub fn encoded_size(&self, state: &dyn Any) -> Option<usize> {
        (self.encoded_size)(state)
    }
}

fn encode_further<A: Serialize + DeserializeOwned + 'static, F: Format>(
    codec: &StateCodec,
    state: &dyn Any,
) -> Option<Vec<u8>> {
    let state: &A = state.downcast_ref()?;
    let mut bytes = Vec::with_capacity(256);
    F::encode(state, &mut bytes).ok()?;
    let (copy, of_layout) = decode_with_loss::<F, A>(&bytes).ok()?;
    let is_same = codec.snapshots.loss(state, &copy, of_layout).is_none();
    (is_same && value_hash(state) == value_hash(&copy)).then_some(bytes)
}
