//! Writes a state into the file of a new checkpoint, and checks that the same state is read back.
//!
//! This takes two steps: the state is encoded into a [`Draft`], and [`Draft::finish`] completes the file. If the caller
//! has encoded a temporary copy of the state, it drops that copy between the steps. So the check of a large state needs
//! memory for only two states: the one that the program reads, and the one decoded from the file.

use std::io::{BufWriter, Write};

use catga_journal::observed::Probe;
use catga_journal::segment::{FileKind, PayloadWriter};
use catga_vocabulary::{Loss, Offset};

use super::BUFFER_BYTES;
use super::erased::{EncodedState, ErasedProjection, Hashes};
use super::stored_state::decode_streamed;
use super::view_store::{CheckpointKey, ViewStore};
use crate::base::named_files::{ReadError, WriteError};
use crate::read_models::panics::unless_panicked;

/// An encoded state whose checkpoint file is not complete yet.
pub(super) enum Draft {
    /// The bytes are in memory, and were read back while encoding.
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

/// What has become of a draft.
pub(super) enum Finished {
    /// A complete and synced file, which can replace the last checkpoint.
    File(Box<PayloadWriter>),
    /// The file might decode to another state, so it must not become the checkpoint.
    Lossy(Loss),
    /// A streamed state cannot be decoded from the file, or serde sees other values in the decoded state.
    NotStreamable,
}

/// What was found when a streamed state was decoded again.
struct ReadBack {
    hashes: Hashes,
    /// What the state may have lost, as far as its layout shows.
    loss: Option<Loss>,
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

    /// Completes and syncs the file, and checks it. Blocks.
    ///
    /// `cell` only supplies the projection's decoder; its state is not used. `stamp` is a
    /// [hash](crate::base::stamp::stamp) that identifies the effect at the draft's offset.
    pub(super) async fn finish(
        self,
        cell: &dyn ErasedProjection,
        store: &ViewStore,
        key: &CheckpointKey,
        stamp: Option<u64>,
    ) -> Result<Finished, String> {
        let header = (self.offset().0, stamp.unwrap_or(0));
        match self {
            Self::Encoded(EncodedState { bytes, has_same_debug, .. }) => {
                let of_layout = unless_panicked(|| cell.loss_in(&bytes));
                if let Some(loss) = Loss::judge(of_layout, has_same_debug) {
                    return Ok(Finished::Lossy(loss));
                }

                let mut file = store.create(key).await.map_err(|error| error.to_string())?;
                // If this write fails, `finish` returns the error.
                let _ = file.write_all(&bytes);
                file.finish(FileKind::View, header).await.map_err(|error| error.to_string())?;
                Ok(Finished::File(Box::new(file)))
            }
            Self::Streamed { mut file, hashes: written, .. } => {
                file.finish(FileKind::View, header).await.map_err(|error| error.to_string())?;

                let read = read_back(cell, store, key).map_err(|error| error.to_string())?;
                let read = read.filter(|read| read.hashes.value == written.value);
                Probe::WroteStreamedState.report_if(read.is_some());
                let Some(read) = read else { return Ok(Finished::NotStreamable) };

                let has_same_debug = written.debug.map(|debug| read.hashes.debug == Some(debug));
                let loss = Loss::judge(read.loss, has_same_debug);
                Ok(loss.map_or(Finished::File(file), Finished::Lossy))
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
    Ok(Some(ReadBack { hashes, loss: decoded.loss }))
}
