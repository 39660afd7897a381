//! Writes the state of a checkpoint in two steps, between which the caller drops its copy of the state. So reading a
//! large one back needs no room for a third.

use std::io::{BufWriter, Write};

use catga_core::Offset;
use catga_journal::observed::Probe;
use catga_journal::segment::{FileKind, PayloadWriter};

use super::erased::{Hashes, Saved};
use super::stored_state::decode;
use super::view_store::{CheckpointKey, ViewStore};
use super::{BUFFER_BYTES, ErasedProjection};
use crate::base::named_files::{ReadError, WriteError};
use crate::views::panics::unless_panicked;

/// A state on its way into a checkpoint.
pub(super) enum Draft {
    /// In memory, and read back.
    Encoded(Saved),
    /// In an unfinished file, and not read back yet.
    Streamed(Box<PayloadWriter>, Offset, Hashes),
}

/// A checkpoint that can replace the last one.
pub(super) struct Finished {
    pub(super) file: PayloadWriter,
    /// True if it, or one that it may be made from, is restored as another state.
    pub(super) is_lossy: bool,
    /// True if it is lossy, and its bytes reveal a field that they lack.
    pub(super) shows_loss: bool,
}

impl Draft {
    /// Streams the state of `cell` into `file`; none if it cannot be streamed. Blocks.
    pub(super) async fn stream(
        cell: &dyn ErasedProjection,
        mut file: PayloadWriter,
    ) -> Result<Option<Self>, WriteError> {
        let streamed = unless_panicked(|| {
            let mut out = BufWriter::with_capacity(BUFFER_BYTES, &mut file);
            cell.stream_to(&mut out).filter(|_| out.flush().is_ok())
        });
        if streamed.is_none() {
            // Fails if the disk was the cause.
            file.finish(FileKind::View, (0, 0)).await?;
        }
        Ok(streamed.map(|(offset, hashes)| Self::Streamed(Box::new(file), offset, hashes)))
    }

    /// Its offset and its size.
    pub(super) fn extent(&self) -> (Offset, u64) {
        match self {
            Self::Encoded(saved) => (saved.offset, saved.state.len() as u64),
            Self::Streamed(file, offset, _) => (*offset, file.written() as u64),
        }
    }

    /// Completes the file. None if a streamed state is not read back as it was. Blocks.
    pub(super) async fn finish(
        self,
        cell: &dyn ErasedProjection,
        (store, key): (&ViewStore, &CheckpointKey),
        stamp: Option<u64>,
        was_lossy: bool,
    ) -> Result<Option<Finished>, String> {
        let place = (self.extent().0.0, stamp.unwrap_or(0));
        match self {
            Self::Encoded(Saved { state, is_faithful, .. }) => {
                let mut file = store.create(key).await.map_err(|error| error.to_string())?;
                // `finish` reports an error.
                let _ = file.write_all(&state);
                file.finish(FileKind::View, place).await.map_err(|error| error.to_string())?;
                let is_lossy = was_lossy || !is_faithful;
                let shows_loss =
                    is_lossy && unless_panicked(|| cell.unsaved_struct(&state)).is_some();
                Ok(Some(Finished { file, is_lossy, shows_loss }))
            }
            Self::Streamed(mut file, _, written) => {
                file.finish(FileKind::View, place).await.map_err(|error| error.to_string())?;
                let read = read_back(cell, store, key).map_err(|error| error.to_string())?;
                let read = read.filter(|(read, _)| read.value == written.value);
                Probe::WroteStreamedState.report_if(read.is_some());
                Ok(read.map(|(read, has_unsaved)| {
                    let is_lossy = was_lossy || read.debug != written.debug;
                    Finished { file: *file, is_lossy, shows_loss: is_lossy && has_unsaved }
                }))
            }
        }
    }
}

/// The hashes of the state in the new file, and whether it has an unsaved field.
fn read_back(
    cell: &dyn ErasedProjection,
    store: &ViewStore,
    key: &CheckpointKey,
) -> Result<Option<(Hashes, bool)>, ReadError> {
    let Some(file) = store.open_new(key)? else { return Ok(None) };
    let Some((copy, unsaved)) = decode(cell, file)? else { return Ok(None) };
    Ok(unless_panicked(|| copy.hashes()).map(|hashes| (hashes, unsaved.is_some())))
}
