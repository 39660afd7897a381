//! The file that says how far the history has been searched for unknown events, so that a restart does not search the
//! whole history again.

use catga_core::Offset;
use catga_journal::segment::{FileKind, read_whole, write_whole};

use crate::base::named_files::{NamedFiles, WriteError};

/// The name of the file, without its extension.
const NAME: &str = "unknown-events";

/// A file with an offset up to which the history has no unknown event.
///
/// The header of the file has the offset. The content is `program_hash`, followed by the
/// [stamp](crate::base::stamp::stamp) of the history at that offset (a hash that identifies the effect there). A new
/// release may change this layout freely, since an executable ignores a file with another `program_hash`.
pub(super) struct Bookmark {
    pub(super) files: NamedFiles,
    /// A hash of this executable and of the event types that it declares.
    pub(super) program_hash: u64,
}

impl Bookmark {
    /// Returns the stored offset and stamp; `None` if the file is missing, is corrupt, or has another `program_hash`.
    /// Blocks the thread.
    pub(super) fn read(&self) -> Option<(Offset, u64)> {
        let path = self.files.path(NAME);
        let Ok(Some((offset, content))) = read_whole(&*self.files.files, &path, FileKind::View)
        else {
            return None;
        };
        let stamp_bytes = content.strip_prefix(&self.program_hash.to_le_bytes())?;
        let stamp = u64::from_le_bytes(stamp_bytes.try_into().ok()?);
        Some((Offset(offset), stamp))
    }

    /// Replaces the file. Blocks the thread.
    pub(super) async fn write(&self, offset: Offset, stamp: u64) -> Result<(), WriteError> {
        let content = [self.program_hash, stamp].map(u64::to_le_bytes).concat();
        let path = self.files.path(NAME);
        self.files.create_dir().await?;
        Ok(write_whole(&*self.files.files, &path, FileKind::View, offset.0, &content).await?)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use catga_host::Disk;

    use super::*;

    #[tokio::test]
    async fn only_its_writer_reads_a_bookmark() {
        let dir = tempfile::tempdir().expect("a directory");
        let files = NamedFiles::new(Arc::new(Disk), dir.path().join("views"), ".bookmark");
        let own = Bookmark { files: files.clone(), program_hash: 1 };
        let other = Bookmark { files, program_hash: 2 };
        assert_eq!(own.read(), None);

        own.write(Offset(7), 9).await.expect("written");
        assert_eq!(own.read(), Some((Offset(7), 9)));
        assert_eq!(other.read(), None);
    }
}
