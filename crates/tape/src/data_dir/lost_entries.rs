use std::path::Path;

use bytes::Bytes;
use catga_core::Fault;
use catga_host::Files;
use catga_journal::Delivered;
use catga_journal::segment::{FileKind, read_whole, write_whole};
use prost::Message;

use super::{DataDir, LAYOUT, file_fault};
use crate::faults;
use crate::format::genesis::IndexMessage;

pub(super) const LOST_ENTRIES: &str = "lost-entries";

#[derive(Clone, PartialEq, Message)]
struct LostEntries {
    #[prost(message, repeated, tag = "1")]
    entries: Vec<LostEntry>,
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
        let path = dir.join(LOST_ENTRIES);
        let found = read_whole(files, &path, FileKind::LostEntries).map_err(file_fault)?;
        let Some((layout, payload)) = found else { return Ok(Vec::new()) };
        let lost = LostEntries::decode(payload).ok().filter(|_| layout == LAYOUT);
        let unknown = || faults::unreadable(format!("{} has an unknown format", path.display()));
        let entries = lost.ok_or_else(unknown)?.entries.into_iter();
        Ok(entries.map(|lost| Delivered { index: lost.index.into(), entry: lost.entry }).collect())
    }

    /// Fails if the node has stopped for lost entries. Its checkpoint contains them, and a cut may have removed the
    /// records that differ.
    pub(crate) fn check_no_lost_entries(&self) -> Result<(), Fault> {
        if Self::lost_entries(&*self.files, &self.dir)?.is_empty() {
            return Ok(());
        }
        Err(faults::unreadable(format!(
            "the store has lost records that this node has read, and {} has their entries: export \
             them with `lost-entries`, then start this node with an empty data directory, or \
             restore a backup of it (`backup --stopped`)",
            self.dir.join(LOST_ENTRIES).display()
        )))
    }

    pub(crate) async fn save_lost_entries(&self, lost: &[Delivered]) -> Result<(), Fault> {
        let entry = |it: &Delivered| LostEntry { index: it.index.into(), entry: it.entry.clone() };
        let payload = LostEntries { entries: lost.iter().map(entry).collect() }.encode_to_vec();
        let path = self.dir.join(LOST_ENTRIES);
        let written = write_whole(&*self.files, &path, FileKind::LostEntries, LAYOUT, &payload);
        written.await.map_err(file_fault)
    }
}
