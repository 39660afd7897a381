//! Writes a state into the file of a new checkpoint, and checks that the state can be read back.
//!
//! This takes two steps: the state is encoded into a [`Draft`], and [`Draft::finish`] completes the file. If the caller
//! has encoded a temporary copy of the state, it drops that copy between the steps. So the check of a large state needs
//! memory for only two states: the one that the program reads, and the one decoded from the file.

use std::io::{BufWriter, Write};

use catga_core::Offset;
use catga_journal::observed::Probe;
use catga_journal::segment::{FileKind, PayloadWriter};

use super::BUFFER_BYTES;
use super::erased::{EncodedState, ErasedProjection, Hashes};
use super::stored_state::decode_streamed;
use super::view_store::{CheckpointKey, ViewStore};
use crate::base::named_files::{ReadError, WriteError};
use crate::views::panics::unless_panicked;

/// An encoded state whose checkpoint file is not complete yet.
pub(super) enum Draft {
    /// The bytes are in memory. Any check that they decode to the same state was made while encoding, and `is_faithful`
    /// has the result.
    Encoded(EncodedState),
    /// The bytes are in an unfinished file, and have not been read back yet.
    Streamed {
        file: Box<PayloadWriter>,
        /// The offset up to which the state is folded.
        offset: Offset,
        /// The hashes of the state that was written.
        hashes: Hashes,
    },
}

/// A complete and synced file, which can replace the last checkpoint.
pub(super) struct FinishedFile {
    pub(super) file: PayloadWriter,
    /// True if the file decodes to a different state than the one that was written, as with a field that serde skips.
    /// Also true if an earlier checkpoint was lossy, since this state may have been restored from that checkpoint.
    pub(super) is_lossy: bool,
    /// True if the file is lossy, and a starting node can tell from the bytes alone that a field is missing.
    pub(super) shows_loss: bool,
}

/// What was found when a streamed state was decoded again.
struct ReadBack {
    hashes: Hashes,
    /// True if the state has a field that the file lacks.
    has_unsaved_field: bool,
}

impl Draft {
    /// Streams the state in `cell` into `file`: encodes it piece by piece, without holding all bytes in memory. Returns
    /// `None` if the state cannot be streamed, and an error if the file cannot be written. Blocks.
    pub(super) async fn stream(
        cell: &dyn ErasedProjection,
        mut file: PayloadWriter,
    ) -> Result<Option<Self>, WriteError> {
        let streamed = unless_panicked(|| {
            let mut out = BufWriter::with_capacity(BUFFER_BYTES, &mut file);
            let streamed = cell.stream_to(&mut out)?;
            out.flush().ok()?;
            Some(streamed)
        });
        let Some((offset, hashes)) = streamed else {
            // Find out whether the disk caused the failure: `finish` returns the error of any earlier write. The file
            // is discarded either way.
            file.finish(FileKind::View, (0, 0)).await?;
            return Ok(None);
        };
        Ok(Some(Self::Streamed { file: Box::new(file), offset, hashes }))
    }

    /// The offset up to which the state is folded.
    pub(super) fn offset(&self) -> Offset {
        match self {
            Self::Encoded(encoded) => encoded.offset,
            Self::Streamed { offset, .. } => *offset,
        }
    }

    /// The number of encoded bytes.
    pub(super) fn bytes(&self) -> u64 {
        match self {
            Self::Encoded(encoded) => encoded.bytes.len() as u64,
            Self::Streamed { file, .. } => file.written() as u64,
        }
    }

    /// Completes and syncs the file. Returns `None` if a streamed state cannot be decoded from the file, or if serde
    /// sees other values in the decoded state. Blocks.
    ///
    /// `cell` only supplies the projection's decoder; its state is not used. `stamp` is a
    /// [hash](crate::base::stamp::stamp) that identifies the effect at the draft's offset. `was_lossy` is true if an
    /// earlier checkpoint was lossy.
    pub(super) async fn finish(
        self,
        cell: &dyn ErasedProjection,
        store: &ViewStore,
        key: &CheckpointKey,
        stamp: Option<u64>,
        was_lossy: bool,
    ) -> Result<Option<FinishedFile>, String> {
        let header = (self.offset().0, stamp.unwrap_or(0));
        match self {
            Self::Encoded(EncodedState { bytes, is_faithful, .. }) => {
                let mut file = store.create(key).await.map_err(|error| error.to_string())?;
                // If this write fails, `finish` returns the error.
                let _ = file.write_all(&bytes);
                file.finish(FileKind::View, header).await.map_err(|error| error.to_string())?;

                let is_lossy = was_lossy || !is_faithful;
                let shows_loss =
                    is_lossy && unless_panicked(|| cell.unsaved_struct(&bytes)).is_some();
                Ok(Some(FinishedFile { file, is_lossy, shows_loss }))
            }
            Self::Streamed { mut file, hashes: written, .. } => {
                file.finish(FileKind::View, header).await.map_err(|error| error.to_string())?;

                let read = read_back(cell, store, key).map_err(|error| error.to_string())?;
                let read = read.filter(|read| read.hashes.value == written.value);
                Probe::WroteStreamedState.report_if(read.is_some());
                let Some(read) = read else { return Ok(None) };

                // At this point the written and the decoded state look the same to serde. If their `Debug` outputs
                // differ, serde has skipped or converted a value.
                let is_lossy = was_lossy || read.hashes.debug != written.debug;
                let shows_loss = is_lossy && read.has_unsaved_field;
                Ok(Some(FinishedFile { file: *file, is_lossy, shows_loss }))
            }
        }
    }
}

/// Decodes and hashes the state in the file of the new checkpoint. Returns `None` if the file is missing, or if the
/// state cannot be streamed from it. Blocks.
fn read_back(
    cell: &dyn ErasedProjection,
    store: &ViewStore,
    key: &CheckpointKey,
) -> Result<Option<ReadBack>, ReadError> {
    let Some(file) = store.open_new(key)? else { return Ok(None) };
    let Some(decoded) = decode_streamed(cell, file)? else { return Ok(None) };
    let Some(hashes) = unless_panicked(|| decoded.copy.hashes()) else { return Ok(None) };
    Ok(Some(ReadBack { hashes, has_unsaved_field: decoded.unsaved_struct.is_some() }))
}
