//! Read models in memory. Events go into a projection's fold; its state comes out through a view.

mod streaming;
mod view;

use serde::Serialize;
use serde::de::DeserializeOwned;

pub use self::streaming::{StreamFormat, Streaming};
pub use self::view::{Quarantined, View, ViewCell};
use crate::format::read_back::write_readable;
use crate::format::skipped_fields::loss_in;
use crate::{DecodeError, EncodeError, EventVisitor, FoldError, Format, Loss, RecordedEvent};

/// A read model: a fold over the events of all streams, on every node.
///
/// `#[projection(name = "orders", version = 1)]` on an impl block implements this. Each method that takes an
/// event folds it. After a change of the version, all events are folded again.
///
/// Projections are never sent to peers. A node with a data directory writes local checkpoints, periodically
/// and at shutdown, so that a start folds only newer events.
///
/// # Contract
/// 1. A fold depends only on the state and the event.
/// 2. A state that was [restored](Self::restore) from the bytes of [`save`](Self::save) behaves like the saved
///    one.
/// 3. [`VERSION`](Self::VERSION) is raised when a fold changes, or the meaning of the saved state.
///
/// # Memory
/// Plan memory for two copies of the state. A state needs a third copy and its encoded bytes if it is stored as JSON,
/// borrows a `&str`, or implements this trait by hand. A struct with serde's `flatten`, `tag` or `untagged` is buffered
/// as a whole.
///
/// # States that serde changes
/// A node writes a checkpoint only if it reads the same state back. Otherwise it has the health warning
/// `checkpoint-failing`, each start folds the events again, and they are not forgotten. That happens if the state has:
///
/// - a field with `#[serde(skip)]` or `skip_serializing`. Compute such a field with `#[serde(from = "…")]` instead;
/// - a value with `serialize_with` and no `deserialize_with`;
/// - an `untagged` enum whose variants are written alike, such as `Cents(u32)` and `Points(u32)`;
/// - another `Debug` output after it is read back;
/// - no `Debug`, unless the fields that serde stores fill each of its structs without padding.
///
/// Once events are forgotten, the node may miss that a release has added a small field.
#[diagnostic::on_unimplemented(
    message = "`{Self}` is not a projection",
    note = "put `#[projection(name = \"…\", version = 1)]` on the impl block with its event methods"
)]
pub trait Projection: Default + Send + Sync + 'static {
    /// The name, which is stored.
    const NAME: &'static str;
    /// The version of the folds. Checkpoints of other versions are not used.
    const VERSION: u32;
    /// The names of the events that it folds.
    const EVENTS: &'static [&'static str];
    /// A hash of the source of the folds, by which a node notices a change without a new version. Zero if unknown.
    const FOLDS_HASH: u64 = 0;
    /// The hash of each fold, by which a node notices a change beside a new fold. Empty if unknown.
    const FOLD_HASHES: &'static [u64] = &[];
    /// The ids, separated by spaces, of the refusals and warnings that a programmer has checked and accepts.
    const ACCEPT: &'static str = "";
    /// False if it is complete without forgotten events, since the last event of a stream replaces the earlier ones.
    /// Otherwise its reads fail once it has missed such an event.
    const NEEDS_FORGOTTEN: bool = true;
    /// The [digest](Format::digest) of a saved state, by which a node notices another `Default`. None if unknown.
    const STATE_DIGEST: Option<fn(&[u8]) -> u64> = None;
    /// Shows a node whether a checkpoint brings the state back. None if it lacks `Debug`.
    const DEBUG_DIGEST: Option<crate::DebugDigest> = None;

    /// Folds `event` into the read model.
    ///
    /// # Errors
    /// When the event cannot be decoded. The projection is then quarantined at its position.
    fn fold(&mut self, event: &RecordedEvent) -> Result<(), FoldError>;

    /// Passes each type of event that it folds to `visitor`.
    ///
    /// Tools use this to check that a history can be read. They report a projection that visits no event.
    fn visit_events(visitor: &mut impl EventVisitor) {
        let _ = visitor;
    }

    /// Encodes the state for a checkpoint. None if the projection has no checkpoints, so that each start folds
    /// all events.
    ///
    /// Reads continue during the call, and folds wait.
    ///
    /// # Errors
    /// When the state cannot be encoded. The previous checkpoint is kept.
    fn save(&self) -> Result<Option<Vec<u8>>, EncodeError> {
        Ok(None)
    }

    /// Decodes a state that [`save`](Self::save) has encoded, in this or an earlier release with the same
    /// [`VERSION`](Self::VERSION). None if the projection has no checkpoints.
    ///
    /// # Errors
    /// When the bytes cannot be decoded. All events are then folded again.
    fn restore(bytes: &[u8]) -> Result<Option<Self>, DecodeError> {
        let _ = bytes;
        Ok(None)
    }

    /// What the state in `bytes` may have lost, as far as its layout shows.
    #[doc(hidden)]
    fn loss_in(bytes: &[u8]) -> Option<Loss> {
        let _ = bytes;
        None
    }

    /// How a large state is saved and restored. Without it, a node holds all of its encoded bytes too.
    #[doc(hidden)]
    fn streaming_steps() -> Option<Streaming<Self>> {
        None
    }
}

/// A state that can be written to a checkpoint: any owned type that derives serde's two traits.
///
/// `#[projection]` requires it unless it has `checkpoint = false`.
#[diagnostic::on_unimplemented(
    message = "the projection `{Self}` cannot be written to a checkpoint",
    label = "it needs serde's `Serialize` and `Deserialize`",
    note = "derive both: `#[derive(Default, Serialize, Deserialize)]`",
    note = "or write `#[projection(name = \"…\", checkpoint = false)]`: it is then folded again from \
            the start whenever the process starts"
)]
pub trait Checkpointed: Sized {
    /// Encodes the state in the format `F`.
    ///
    /// # Errors
    /// When it cannot be encoded, or [`restore_as`](Self::restore_as) would return another state.
    fn save_as<F: Format>(&self) -> Result<Vec<u8>, EncodeError>;

    /// Decodes a state in the format `F`.
    ///
    /// # Errors
    /// When the bytes cannot be decoded.
    fn restore_as<F: Format>(bytes: &[u8]) -> Result<Self, DecodeError>;

    /// What the state in `bytes` may have lost, such as a field with `#[serde(skip)]`.
    fn loss_as<F: Format>(bytes: &[u8]) -> Option<Loss> {
        let _ = bytes;
        None
    }

    /// The steps that stream the state in the format `F`.
    #[doc(hidden)]
    fn streaming_as<F: StreamFormat>() -> Option<Streaming<Self>> {
        None
    }
}

// So that the compiler shows the note of `Checkpointed` and not the missing serde trait.
#[diagnostic::do_not_recommend]
impl<T: Serialize + DeserializeOwned> Checkpointed for T {
    fn save_as<F: Format>(&self) -> Result<Vec<u8>, EncodeError> {
        let mut bytes = Vec::new();
        // Read back, since an unreadable checkpoint would make each start fold all events.
        write_readable::<F, Self>(self, &mut bytes)
            .map_err(|error| EncodeError::new(format_args!("the state {error}")))?;
        Ok(bytes)
    }

    fn restore_as<F: Format>(bytes: &[u8]) -> Result<Self, DecodeError> {
        F::decode_stored(bytes)
    }

    fn loss_as<F: Format>(bytes: &[u8]) -> Option<Loss> {
        loss_in::<F, Self>(bytes)
    }

    fn streaming_as<F: StreamFormat>() -> Option<Streaming<Self>> {
        Some(Streaming::of::<F>())
    }
}
