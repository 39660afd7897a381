//! The format of a snapshot file: an encoded state, and the facts that tell whether a node may still use the state.

use std::path::Path;

use bytes::Bytes;
use catga_host::Files;
use catga_journal::segment::{FileKind, read_whole};
use prost::Message;

/// The content of a snapshot file.
///
/// The state's version (the stream version of its last folded event) is not a field here. The file wraps this content
/// in a frame, whose `position` holds that version.
#[derive(Clone, PartialEq, Message)]
pub(super) struct SnapshotFile {
    /// The hash of the executable that wrote the snapshot.
    #[prost(fixed64, tag = "1")]
    pub(super) build: u64,
    /// The incarnation of the journal whose events were folded.
    #[prost(fixed64, tag = "2")]
    pub(super) incarnation: u64,
    /// The name of the stream. It is needed because many streams hash to the same file.
    #[prost(string, tag = "3")]
    pub(super) stream: String,
    /// The Rust type of the aggregate, since two aggregates may fold one stream. Such names are comparable only within
    /// one build.
    #[prost(string, tag = "4")]
    pub(super) type_name: String,
    /// The state, as the codec of the aggregate has encoded it.
    #[prost(bytes = "bytes", tag = "5")]
    pub(super) state: Bytes,
    /// The offset of the last event that is folded into the state.
    #[prost(uint64, tag = "6")]
    pub(super) offset: u64,
    /// The journal's [stamp](crate::base::stamp::stamp) at `offset`: a hash that identifies the history up to there.
    #[prost(fixed64, tag = "7")]
    pub(super) stamp: u64,
}

impl SnapshotFile {
    /// Reads the version of the state and the content of the file; `None` if there is no file. Blocks the thread.
    pub(super) fn read(files: &dyn Files, path: &Path) -> Result<Option<(u64, Self)>, String> {
        let found = read_whole(files, path, FileKind::View).map_err(|error| error.to_string())?;
        let Some((version, content)) = found else { return Ok(None) };
        let file = Self::decode(content).map_err(|error| format!("{}: {error}", path.display()))?;
        Ok(Some((version, file)))
    }

    /// Encodes the content for the file.
    pub(super) fn content(&self) -> Vec<u8> {
        self.encode_to_vec()
    }
}
