use catga_vocabulary::NodeName;

use crate::StoreId;

/// A node in the membership, and so in the log and in snapshots.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Node {
    /// Its name.
    pub name: NodeName,
    /// The address for its peers.
    pub address: String,
    /// The data directory that it joined with: a node that lost it is a new node.
    pub store: StoreId,
    /// The newest engine version that it supports; 0 if unknown.
    pub version: u32,
}

impl Node {
    /// The node `name` at `address`, with the data directory `store`.
    pub fn new(name: NodeName, address: impl Into<String>, store: StoreId) -> Self {
        Self { name, address: address.into(), store, version: 0 }
    }

    /// Sets the newest engine version that the node supports.
    #[must_use]
    pub fn with_version(mut self, version: u32) -> Self {
        self.version = version;
        self
    }
}

impl Default for Node {
    fn default() -> Self {
        Self::new(NodeName::new(""), "", StoreId::default())
    }
}
