//! Reads the state of a checkpoint. A large one is decoded from its file, so that its bytes are never all in memory.

use std::io::BufReader;

use bytes::Bytes;
use catga_core::Offset;
use catga_journal::observed::Probe;
use catga_journal::segment::{PayloadReader, SegmentError};

use super::erased::{Decoded, unreadable};
use super::view_store::{CheckpointKey, ViewStore, read_rest};
use super::{BUFFER_BYTES, ErasedProjection, large_bytes};
use crate::base::named_files::ReadError;
use crate::views::panics::{caught, unless_panicked};
use crate::views::provenance::Doubt;

/// The verified content of a checkpoint.
pub(super) struct StoredState {
    pub(super) offset: Offset,
    /// None if an earlier release has written it.
    pub(super) stamp: Option<u64>,
    pub(super) len: u64,
    form: Form,
}

enum Form {
    Encoded(Bytes),
    Decoded(Decoded),
}

impl StoredState {
    /// Reads the last checkpoint of the projection of `cell`. Blocks.
    pub(super) fn read(
        cell: &dyn ErasedProjection,
        store: &ViewStore,
        key: &CheckpointKey,
    ) -> Result<Option<Self>, ReadError> {
        let mut may_stream = true;
        while let Some(file) = store.open(key)? {
            let head = file.head();
            let len = file.unread();
            let form = if may_stream && len >= large_bytes() {
                // A corrupt length could make the program allocate so much that the process ends.
                store.open(key)?.map_or(Ok(()), PayloadReader::finish)?;
                // A `Deserialize` that needs borrowed bytes may hide its failure behind a default.
                let has_len =
                    |it: &Decoded| unless_panicked(|| Some(it.0.streamed_len(len))) == Some(len);
                decode(cell, file)?.filter(has_len).map(Form::Decoded)
            } else {
                Some(Form::Encoded(read_rest(file)?))
            };
            if let Some(form) = form {
                Probe::ReadStreamedState.report_if(matches!(form, Form::Decoded(_)));
                let stamp = Some(head.note).filter(|stamp| *stamp != 0);
                return Ok(Some(Self { offset: Offset(head.first), stamp, len, form }));
            }
            may_stream = false;
        }
        Ok(None)
    }

    /// Says so if the state lacks a field of the projection.
    pub(super) fn unsaved_field(&self, cell: &dyn ErasedProjection) -> Option<Doubt> {
        let name = match &self.form {
            Form::Encoded(bytes) => unless_panicked(|| cell.unsaved_struct(bytes))?,
            Form::Decoded((_, unsaved)) => (*unsaved)?,
        };
        Some(match name {
            catga_core::CONVERTED_ONE_WAY => Doubt::ConvertedOneWay,
            name if name.contains("::") => Doubt::AlikeVariants(name),
            name => Doubt::UnsavedField(name),
        })
    }

    /// A new cell with this state; none if the projection has no checkpoints.
    pub(super) fn into_copy(
        self,
        cell: &dyn ErasedProjection,
    ) -> Result<Option<Box<dyn ErasedProjection>>, String> {
        match self.form {
            Form::Decoded((copy, _)) => Ok(Some(copy)),
            Form::Encoded(bytes) => caught("the projection's `restore`", || {
                let copy = cell.empty();
                let restored = copy.restore(self.offset, &bytes);
                restored.map(|has| has.then_some(copy)).map_err(|error| unreadable(&error))
            }),
        }
    }
}

/// Decodes the rest of `file`; none if the file is whole and its state cannot be streamed. Blocks.
pub(super) fn decode(
    cell: &dyn ErasedProjection,
    file: PayloadReader,
) -> Result<Option<Decoded>, SegmentError> {
    let offset = Offset(file.head().first);
    let mut bytes = BufReader::with_capacity(BUFFER_BYTES, file);
    let decoded = unless_panicked(|| cell.stream_from(offset, &mut bytes));
    bytes.into_inner().finish().map(|()| decoded)
}
