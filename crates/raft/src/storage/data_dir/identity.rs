use std::path::Path;

use bytes::Bytes;
use catga_host::{Files, Host};
use catga_journal::segment::{FileKind, SegmentError, read_whole, write_whole};
use catga_vocabulary::NodeName;
use prost::Message;

use crate::{NodeId, StoreId};

/// The version of the layout of the data directory. Raise it when a build cannot read the files of
/// an older build, or the reverse.
const LAYOUT: u64 = 1;

/// The node that a data directory belongs to. Generated with the directory; only `has_log` changes.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Identity {
    /// The name of the node.
    pub name: NodeName,
    /// Its Raft id. No other node has it, and it is never reused.
    pub id: NodeId,
    /// The id of the directory.
    pub store: StoreId,
    /// The incarnation of the journal.
    pub incarnation: u64,
    /// The node has had a log, so it may have voted and acknowledged entries.
    pub has_log: bool,
}

#[derive(Clone, PartialEq, prost::Message)]
struct IdentityRecord {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(uint64, tag = "2")]
    id: u64,
    #[prost(bytes = "bytes", tag = "3")]
    store: Bytes,
    #[prost(uint64, tag = "4")]
    incarnation: u64,
    #[prost(bool, tag = "5")]
    has_log: bool,
}

impl Identity {
    /// A new identity for the node `name`.
    pub(super) fn generate(host: &dyn Host, name: &NodeName) -> Self {
        let store = u128::from(host.random()) << 64 | u128::from(host.random());
        let id = host.random();
        let incarnation = host.random();
        Self { name: name.clone(), id, store: StoreId(store), incarnation, has_log: false }
    }

    /// Reads the file at `path`; none if it does not exist.
    ///
    /// # Errors
    /// When it cannot be read, or has an unknown layout.
    pub(crate) fn read(files: &dyn Files, path: &Path) -> Result<Option<Self>, SegmentError> {
        let Some((layout, payload)) = read_whole(files, path, FileKind::Identity)? else {
            return Ok(None);
        };
        if layout != LAYOUT {
            let found = u32::try_from(layout).unwrap_or(u32::MAX);
            return Err(SegmentError::Format { path: path.to_owned(), found });
        }
        let corrupt = || SegmentError::Damaged {
            path: path.to_owned(),
            at: 0,
            what: "it does not hold an identity",
        };
        let record = IdentityRecord::decode(payload).map_err(|_| corrupt())?;
        let store = record.store.as_ref().try_into().map_err(|_| corrupt())?;
        Ok(Some(Self {
            name: NodeName::new(record.name),
            id: record.id,
            store: StoreId(u128::from_le_bytes(store)),
            incarnation: record.incarnation,
            has_log: record.has_log,
        }))
    }

    pub(super) async fn write(&self, files: &dyn Files, path: &Path) -> Result<(), SegmentError> {
        let record = IdentityRecord {
            name: self.name.as_str().to_owned(),
            id: self.id,
            store: Bytes::copy_from_slice(&self.store.0.to_le_bytes()),
            incarnation: self.incarnation,
            has_log: self.has_log,
        };
        let payload = record.encode_to_vec();
        write_whole(files, path, FileKind::Identity, LAYOUT, &payload).await
    }
}
