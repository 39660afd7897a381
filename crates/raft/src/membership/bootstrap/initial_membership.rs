use std::collections::BTreeMap;
use std::path::Path;

use bytes::Bytes;
use catga_host::Files;
use catga_journal::segment::{FileKind, SegmentError, read_whole, write_whole};
use catga_vocabulary::NodeName;
use prost::Message;

use crate::{Node, NodeId, Peer, StoreId};

/// The version of the file format.
const LAYOUT: u64 = 1;

/// The first members of a cluster, as each of them stores it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct InitialMembership {
    /// The cluster's id.
    pub cluster: String,
    /// The incarnation of the journal, the same on all nodes.
    pub incarnation: u64,
    /// The members by name.
    pub members: BTreeMap<NodeName, FirstMember>,
}

/// A first member of a cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct FirstMember {
    /// Its Raft id.
    pub id: NodeId,
    /// The id of its data directory.
    pub store: StoreId,
    /// Its address.
    pub address: String,
    /// The newest engine version that it supported at the bootstrap.
    pub version: u32,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct InitialMembershipRecord {
    #[prost(string, tag = "1")]
    cluster: String,
    #[prost(uint64, tag = "2")]
    incarnation: u64,
    #[prost(message, repeated, tag = "3")]
    members: Vec<FirstMemberRecord>,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct FirstMemberRecord {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(uint64, tag = "2")]
    id: u64,
    #[prost(bytes = "bytes", tag = "3")]
    store: Bytes,
    #[prost(string, tag = "4")]
    address: String,
    #[prost(uint32, tag = "5")]
    version: u32,
}

impl InitialMembership {
    /// The member that initializes the cluster: the one with the lowest name.
    fn initializer(&self) -> Option<&NodeName> {
        self.members.keys().next()
    }

    /// True if `node` is a first member, with the same data. A node of that name with other data
    /// joined later.
    pub(crate) fn contains(&self, node: &Peer) -> bool {
        let member = self.members.get(&node.name);
        member.is_some_and(|member| (member.id, member.store) == (node.id, node.store))
    }

    /// True if `node` initializes the cluster.
    pub(crate) fn is_initialized_by(&self, node: &Peer) -> bool {
        self.initializer() == Some(&node.name) && self.contains(node)
    }

    /// The initial membership of a node that was started alone.
    pub(crate) fn single(
        cluster: &str,
        incarnation: u64,
        me: &Peer,
        address: &str,
        version: u32,
    ) -> Self {
        let address = address.to_owned();
        let member = FirstMember { id: me.id, store: me.store, address, version };
        let mut members = BTreeMap::new();
        members.insert(me.name.clone(), member);
        Self { cluster: cluster.to_owned(), incarnation, members }
    }

    pub(crate) fn nodes(&self) -> BTreeMap<NodeId, Node> {
        let mut nodes = BTreeMap::new();
        for (name, member) in &self.members {
            let node = Node::new(name.clone(), member.address.clone(), member.store);
            nodes.insert(member.id, node.with_version(member.version));
        }
        nodes
    }

    /// Reads the file at `path`; none if it does not exist.
    pub(crate) fn read(files: &dyn Files, path: &Path) -> Result<Option<Self>, SegmentError> {
        let Some((layout, payload)) = read_whole(files, path, FileKind::InitialMembership)? else {
            return Ok(None);
        };
        if layout != LAYOUT {
            let found = u32::try_from(layout).unwrap_or(u32::MAX);
            return Err(SegmentError::Format { path: path.to_owned(), found });
        }
        let corrupt = || SegmentError::Damaged {
            path: path.to_owned(),
            at: 0,
            what: "it does not hold an initial membership",
        };
        let record = InitialMembershipRecord::decode(payload).map_err(|_| corrupt())?;
        Self::of(&record).map(Some).ok_or_else(corrupt)
    }

    /// Writes the file at `path`; durable when this returns.
    pub(crate) async fn write(&self, files: &dyn Files, path: &Path) -> Result<(), SegmentError> {
        let payload = self.record().encode_to_vec();
        write_whole(files, path, FileKind::InitialMembership, LAYOUT, &payload).await
    }

    pub(super) fn record(&self) -> InitialMembershipRecord {
        let member = |(name, member): (&NodeName, &FirstMember)| FirstMemberRecord {
            name: name.as_str().to_owned(),
            id: member.id,
            store: Bytes::copy_from_slice(&member.store.0.to_le_bytes()),
            address: member.address.clone(),
            version: member.version,
        };
        InitialMembershipRecord {
            cluster: self.cluster.clone(),
            incarnation: self.incarnation,
            members: self.members.iter().map(member).collect(),
        }
    }

    /// None if the record is invalid.
    pub(super) fn of(record: &InitialMembershipRecord) -> Option<Self> {
        let mut members = BTreeMap::new();
        for member in &record.members {
            let store = StoreId(u128::from_le_bytes(member.store.as_ref().try_into().ok()?));
            let name = NodeName::new(member.name.clone());
            let id = member.id;
            let address = member.address.clone();
            let version = member.version;
            let member = FirstMember { id, store, address, version };
            if members.insert(name, member).is_some() {
                return None;
            }
        }
        let cluster = record.cluster.clone();
        let incarnation = record.incarnation;
        (!members.is_empty()).then_some(Self { cluster, incarnation, members })
    }
}
