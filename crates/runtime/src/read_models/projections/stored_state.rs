//! Reads the state of a checkpoint from its file.
//!
//! A small state is read into memory, and decoded later. A large state is *streamed*: decoded straight from the file,
//! so that its bytes are never all in memory. If that fails, the large state is read like a small one.

use std::io::BufReader;

use bytes::Bytes;
use catga_journal::observed::Probe;
use catga_journal::segment::{PayloadReader, SegmentError};
use catga_vocabulary::{Loss, Offset};

use super::erased::{DecodedState, ErasedProjection};
use super::view_store::{CheckpointKey, ViewStore, read_rest, stamp_of};
use super::{BUFFER_BYTES, large_state_bytes};
use crate::base::named_files::ReadError;
use crate::read_models::panics::{caught, unless_panicked};
use crate::read_models::provenance::Doubt;

/// The content of a checkpoint file, after its checksums have been verified.
pub(super) struct StoredState {
    /// The offset up to which the state is folded.
    pub(super) offset: Offset,
    /// The [stamp](crate::base::stamp::stamp): a hash that identifies the effect at `offset`. `None` if the checkpoint
    /// is from a release that wrote no stamps.
    pub(super) stamp: Option<u64>,
    /// The size of the encoded state.
    pub(super) bytes: u64,
    form: Form,
}

/// The form in which the state is in memory.
enum Form {
    Encoded(Bytes),
    Decoded(DecodedState),
}

impl StoredState {
    /// Reads the last checkpoint of the projection, or returns `None` if there is no file. `cell` only supplies the
    /// projection's decoder, and is not changed. Blocks.
    pub(super) fn read(
        cell: &dyn ErasedProjection,
        store: &ViewStore,
        key: &CheckpointKey,
    ) -> Result<Option<Self>, ReadError> {
        let mut may_stream = true;
        // This runs at most twice: if streaming fails, the second pass reads the file into memory.
        while let Some(file) = store.open(key)? {
            let head = file.head();
            let bytes = file.unread();
            let form = if may_stream && bytes >= large_state_bytes() {
                // Verify the checksums of the whole file before decoding it. Otherwise a corrupt length field could
                // make the decoder allocate so much memory that the process aborts.
                store.open(key)?.map_or(Ok(()), PayloadReader::finish)?;
                let decoded = decode_streamed(cell, file)?;
                decoded.filter(|decoded| encodes_to_length(decoded, bytes)).map(Form::Decoded)
            } else {
                Some(Form::Encoded(read_rest(file)?))
            };

            if let Some(form) = form {
                Probe::ReadStreamedState.report_if(matches!(form, Form::Decoded(_)));
                let offset = Offset(head.first);
                return Ok(Some(Self { offset, stamp: stamp_of(head), bytes, form }));
            }
            may_stream = false;
        }
        Ok(None)
    }

    /// Returns a doubt (a reason why the view may be wrong) if the checkpoint may not reproduce the state that was
    /// saved. The checkpoint is then from a release with other fields, or from one that has stored such states:
    /// - A field is missing from the bytes, as with `#[serde(skip)]`.
    /// - A field has `serialize_with`, but no `deserialize_with`.
    /// - An `untagged` enum has variants that the bytes cannot tell apart.
    pub(super) fn encoding_doubt(&self, cell: &dyn ErasedProjection) -> Option<Doubt> {
        let loss = match &self.form {
            Form::Encoded(bytes) => unless_panicked(|| cell.loss_in(bytes))?,
            Form::Decoded(decoded) => decoded.loss?,
        };
        match loss {
            Loss::Field(name) => Some(Doubt::UnsavedField(name)),
            Loss::Conversion => Some(Doubt::ConvertedOneWay),
            Loss::Variant(name) => Some(Doubt::AlikeVariants(name)),
            // Only the writer of the checkpoint had the state with which to compare it.
            Loss::Difference | Loss::Unknown => None,
        }
    }

    /// Returns a new cell (a projection's state with its offset) that holds this state, or `None` if the projection no
    /// longer supports checkpoints.
    pub(super) fn into_copy(
        self,
        cell: &dyn ErasedProjection,
    ) -> Result<Option<Box<dyn ErasedProjection>>, String> {
        match self.form {
            Form::Decoded(decoded) => Ok(Some(decoded.copy)),
            Form::Encoded(bytes) => caught("the projection's `restore`", || {
                let copy = cell.empty();
                match copy.restore(self.offset, &bytes) {
                    Ok(has_checkpoints) => Ok(has_checkpoints.then_some(copy)),
                    Err(error) => Err(unreadable_checkpoint(&error)),
                }
            }),
        }
    }
}

/// Decodes the rest of `file` piece by piece. Returns an error if the file is corrupt or unreadable, and `None` if the
/// file is intact but its state cannot be streamed. Blocks.
pub(super) fn decode_streamed(
    cell: &dyn ErasedProjection,
    file: PayloadReader,
) -> Result<Option<DecodedState>, SegmentError> {
    let offset = Offset(file.head().first);
    let mut reader = BufReader::with_capacity(BUFFER_BYTES, file);
    let decoded = unless_panicked(|| cell.stream_from(offset, &mut reader));
    reader.into_inner().finish()?;
    Ok(decoded)
}

/// True if encoding `decoded` again gives as many bytes as the file had.
///
/// A `Deserialize` that borrows from its input cannot read from a stream, and may hide that failure by returning a
/// default. The default encodes to a different length, which reveals the failure.
fn encodes_to_length(decoded: &DecodedState, bytes: u64) -> bool {
    unless_panicked(|| Some(decoded.copy.streamed_len(bytes))) == Some(bytes)
}

/// The message for a checkpoint that cannot be read or decoded.
pub(super) fn unreadable_checkpoint(error: &dyn std::fmt::Display) -> String {
    format!("cannot read the previous checkpoint: {error}")
}
