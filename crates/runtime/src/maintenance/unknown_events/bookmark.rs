use catga_core::Offset;
use catga_journal::segment::{FileKind, read_whole, write_whole};

use crate::base::named_files::{NamedFiles, WriteError};

const NAME: &str = "unknown-events";

/// A file with the offset up to which the history has no unknown event. Only the executable that has written it uses
/// it, so its layout may change.
pub(super) struct Bookmark {
    pub(super) files: NamedFiles,
    /// A hash of the executable and of the types that it declares.
    pub(super) reader: u64,
}

impl Bookmark {
    /// The offset and its stamp; none if the file is missing, corrupt or of another reader. Blocks.
    pub(super) fn read(&self) -> Option<(Offset, u64)> {
        let path = self.files.path(NAME);
        let (offset, content) = read_whole(&*self.files.files, &path, FileKind::View).ok()??;
        let stamp = content.strip_prefix(&self.reader.to_le_bytes())?.try_into().ok()?;
        Some((Offset(offset), u64::from_le_bytes(stamp)))
    }

    /// Blocks.
    pub(super) async fn write(&self, offset: Offset, stamp: u64) -> Result<(), WriteError> {
        let content = [self.reader, stamp].map(u64::to_le_bytes).concat();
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
        let [own, other] = [1, 2].map(|reader| Bookmark { files: files.clone(), reader });
        assert_eq!(own.read(), None);
        own.write(Offset(7), 9).await.expect("written");
        assert_eq!((own.read(), other.read()), (Some((Offset(7), 9)), None));
    }
}
