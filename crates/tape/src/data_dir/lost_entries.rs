use std::path::Path;

use bytes::Bytes;
use catga_host::Files;
use catga_journal::Delivered;
use catga_journal::segment::{FileKind, read_whole, write_whole};
use catga_vocabulary::Fault;
use prost::Message;

use super::{DataDir, LAYOUT, file_fault};
use crate::faults;
use crate::format::genesis::IndexMessage;

pub(super) const LOST_ENTRIES: &str = "lost-entries";

#[derive(Clone, PartialEq, Message)]
struct LostEntries {
    #[prost(message, repeated, tag = "1")]
    entries: Vec<LostEntry>,
    /// The first lost place, if the node has applied lost entries that are not among `entries`; else 0.
    #[prost(uint64, tag = "2")]
    unlisted_from: u64,
}

/// What a node knows of the records that its store has lost.
#[derive(Debug, Default)]
pub(crate) struct Loss {
    pub(crate) entries: Vec<Delivered>,
    /// The first lost place, if `entries` lacks some: the node applied them before its last start, or too long ago.
    pub(crate) unlisted_from: Option<u64>,
}

#[derive(Clone, PartialEq, Message)]
struct LostEntry {
    #[prost(message, required, tag = "1")]
    index: IndexMessage,
    #[prost(bytes = "bytes", tag = "2")]
    entry: Bytes,
}

impl DataDir {
    /// Reads the applied entries that the store lost. Empty unless the node in `dir` stopped for that reason. Changes
    /// nothing.
    ///
    /// # Errors
    /// When their file cannot be read.
    pub fn lost_entries(files: &dyn Files, dir: &Path) -> Result<Vec<Delivered>, Fault> {
        Ok(read(files, dir)?.entries)
    }

    /// The first place that the store has lost, if [`lost_entries`](Self::lost_entries) lacks entries from there on.
    ///
    /// # Errors
    /// When their file cannot be read.
    pub fn unlisted_loss(files: &dyn Files, dir: &Path) -> Result<Option<u64>, Fault> {
        Ok(read(files, dir)?.unlisted_from)
    }

    /// Removes the note of an unlisted loss, once a start has found all applied entries in the store again.
    pub(crate) fn forget_loss(&self) {
        let is_note = |loss: Loss| loss.entries.is_empty() && loss.unlisted_from.is_some();
        if read(&*self.files, &self.dir).is_ok_and(is_note) {
            // A note that stays only makes the export more careful.
            let _ = self.files.remove(&self.dir.join(LOST_ENTRIES));
        }
    }

    /// Fails if the node has stopped for lost entries. Its checkpoint contains them, and a cut may have removed the
    /// records that differ.
    pub(crate) fn check_no_lost_entries(&self) -> Result<(), Fault> {
        if Self::lost_entries(&*self.files, &self.dir)?.is_empty() {
            return Ok(());
        }
        let incarnation = self.identity.as_ref().map_or(0, |identity| identity.incarnation);
        Err(faults::unreadable(format!(
            "the store has lost records that this node has read, and {} has their entries. {}",
            self.dir.join(LOST_ENTRIES).display(),
            faults::ways_after_loss(incarnation)
        )))
    }

    pub(crate) async fn save_lost_entries(&self, loss: &Loss) -> Result<(), Fault> {
        let entry =
            |lost: &Delivered| LostEntry { index: lost.index.into(), entry: lost.entry.clone() };
        let entries = loss.entries.iter().map(entry).collect();
        let payload =
            LostEntries { entries, unlisted_from: loss.unlisted_from.unwrap_or(0) }.encode_to_vec();
        let path = self.dir.join(LOST_ENTRIES);
        let written = write_whole(&*self.files, &path, FileKind::LostEntries, LAYOUT, &payload);
        written.await.map_err(file_fault)
    }
}

fn read(files: &dyn Files, dir: &Path) -> Result<Loss, Fault> {
    let path = dir.join(LOST_ENTRIES);
    let found = read_whole(files, &path, FileKind::LostEntries).map_err(file_fault)?;
    let Some((layout, payload)) = found else { return Ok(Loss::default()) };
    let lost = if layout == LAYOUT { LostEntries::decode(payload).ok() } else { None };
    let unknown = || faults::unreadable(format!("{} has an unknown format", path.display()));
    let LostEntries { entries, unlisted_from } = lost.ok_or_else(unknown)?;
    let entries =
        entries.into_iter().map(|lost| Delivered { index: lost.index.into(), entry: lost.entry });
    Ok(Loss {
        entries: entries.collect(),
        unlisted_from: (unlisted_from > 0).then_some(unlisted_from),
    })
}
