use std::path::Path;

use bytes::Bytes;
use catga_host::Files;
use catga_journal::segment::{FileKind, read_whole};
use prost::Message;

/// The content of a snapshot. The position of its frame is the version of the stream.
#[derive(Clone, PartialEq, Message)]
pub(super) struct SnapshotFile {
    #[prost(fixed64, tag = "1")]
    pub(super) build: u64,
    #[prost(fixed64, tag = "2")]
    pub(super) incarnation: u64,
    #[prost(string, tag = "3")]
    pub(super) stream: String,
    /// The aggregate's type, since two aggregates may fold one stream. It is comparable only within one build.
    #[prost(string, tag = "4")]
    pub(super) type_name: String,
    #[prost(bytes = "bytes", tag = "5")]
    pub(super) state: Bytes,
    /// The offset of the last event in the state, and the journal's stamp there.
    #[prost(uint64, tag = "6")]
    pub(super) offset: u64,
    #[prost(fixed64, tag = "7")]
    pub(super) stamp: u64,
}

impl SnapshotFile {
    /// Reads the version and the content; none if there is no file. Blocks.
    pub(super) fn read(files: &dyn Files, path: &Path) -> Result<Option<(u64, Self)>, String> {
        let found = read_whole(files, path, FileKind::View).map_err(|error| error.to_string())?;
        let Some((version, content)) = found else { return Ok(None) };
        let file = Self::decode(content).map_err(|error| format!("{}: {error}", path.display()))?;
        Ok(Some((version, file)))
    }

    pub(super) fn content(&self) -> Vec<u8> {
        self.encode_to_vec()
    }
}
