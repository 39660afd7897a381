//! The file that tells the first start of a restored node where its backup has ended.

use std::io;
use std::path::Path;

use catga_host::Files;
use prost::Message;

use crate::storage::segment::{FileKind, SegmentError, read_whole, write_whole};

const FILE: &str = "restore-point";

/// The offset at which a restore has continued one incarnation of the journal as another.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct RestorePoint {
    /// The incarnation of the backup.
    #[prost(fixed64, tag = "1")]
    pub from: u64,
    /// The offset of the last effect in the backup.
    #[prost(uint64, tag = "2")]
    pub upto: u64,
    /// The incarnation of the restored journal.
    #[prost(fixed64, tag = "3")]
    pub to: u64,
    /// The time of the latest backup that the directory had at the restore; 0 if the stored point lacks it.
    #[prost(uint64, tag = "4")]
    pub known_until_ms: u64,
}

impl RestorePoint {
    /// Reads the file in the data directory `dir`; none if there is none.
    ///
    /// # Errors
    /// When it cannot be read, or is corrupt.
    pub fn read(files: &dyn Files, dir: &Path) -> Result<Option<Self>, SegmentError> {
        let path = dir.join(FILE);
        let found = read_whole(files, &path, FileKind::Cursor)?;
        let decoded = found.map(|(_, payload)| Self::decode(payload)).transpose();
        decoded.map_err(|_| SegmentError::Foreign { path, what: "cannot decode the restore point" })
    }

    pub(super) async fn write(self, files: &dyn Files, dir: &Path) -> Result<(), SegmentError> {
        write_whole(files, &dir.join(FILE), FileKind::Cursor, 0, &self.encode_to_vec()).await
    }

    /// Removes the file from `dir`.
    ///
    /// # Errors
    /// On an I/O error, or when there is none.
    pub fn remove(files: &dyn Files, dir: &Path) -> io::Result<()> {
        files.remove(&dir.join(FILE))
    }
}
