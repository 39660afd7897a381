use std::path::PathBuf;
use std::time::Duration;

use catga_journal::segment::SegmentError;
use catga_vocabulary::{Fault, FaultCode, NodeName};

/// Why a node cannot bootstrap or join a cluster.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum BootstrapError {
    /// Another member was given different members.
    #[error(
        "node {name} was given the members {}, and this node {}: give every node the same members",
        theirs.join(", "),
        ours.join(", ")
    )]
    MembersDiffer {
        /// The other member.
        name: NodeName,
        /// Its members.
        theirs: Vec<String>,
        /// The members of this node.
        ours: Vec<String>,
    },
    /// Two members have one name.
    #[error("two members are called {name}: give each a NODE_ID of its own")]
    DuplicateName {
        /// The name.
        name: NodeName,
    },
    /// A member rejects this node, or this node rejects the member.
    #[error("cannot connect to the member at {address}: {why}")]
    Rejected {
        /// The address of the member.
        address: String,
        /// Why the connection was rejected.
        why: String,
    },
    /// The cluster knows a node of this name with other data.
    #[error(
        "the cluster knows node {name} with other data than this directory holds. Entries that it \
         acknowledged are lost, so it may not vote again under this name. Start it with its former \
         data; or remove {name} from the cluster at another node, and start it again with an empty \
         directory"
    )]
    DataLost {
        /// This node's name.
        name: NodeName,
    },
    /// The node was removed from the cluster.
    #[error(
        "node {name} was removed from the cluster and cannot rejoin with the data in this \
         directory: to bring the node back, start it with an empty directory"
    )]
    Removed {
        /// This node's name.
        name: NodeName,
    },
    /// The data belongs to another incarnation of the journal.
    #[error(
        "the data directory of node {name} belongs to another cluster, or to this one before a \
         restore: start the node with an empty directory, and keep this one if you need its data"
    )]
    WrongIncarnation {
        /// This node's name.
        name: NodeName,
    },
    /// This node is alone in its journal, and a configured member has another one.
    #[error(
        "this node has a journal of its own, and {other} had another, as after a `restore` on several nodes. A \
         cluster has one journal. If another member serves, move this data directory away, and start this node with \
         an empty one: it joins that member. That loses nothing, unless this node has taken commands: then keep the \
         directory, and list them with `dump`. If no member serves, or to keep this journal instead, stop the \
         others, move their directories away, delete the file {}, and start all nodes. That gives up the commands \
         that only they have taken",
        mark.display()
    )]
    SecondJournal {
        /// The member with the other journal.
        other: String,
        /// The file that keeps this node from starting.
        mark: PathBuf,
    },
    /// The active engine version is newer than this node supports.
    #[error(
        "the cluster uses engine version {active}, and node {name} supports {supported} at most: \
         start it with a newer build, or with a higher `engine_version_max`"
    )]
    EngineTooOld {
        /// This node's name.
        name: NodeName,
        /// The newest version that it supports.
        supported: u32,
        /// The version that the cluster uses.
        active: u32,
    },
    /// The address of this node belongs to another member.
    #[error(
        "node {name} has the address {address}, which belongs to member {owner}: give {name} its \
         own address, or remove {owner} first if {name} replaces it"
    )]
    AddressTaken {
        /// This node's name.
        name: NodeName,
        /// The address.
        address: String,
        /// The member that has the address.
        owner: String,
    },
    /// The data directory belongs to another cluster.
    #[error(
        "the data directory belongs to cluster `{found}`, and this node to `{expected}`: give the \
         node a directory of its own"
    )]
    WrongCluster {
        /// The cluster in the directory.
        found: String,
        /// The cluster of this node.
        expected: String,
    },
    /// This node already has a different initial membership.
    #[error(
        "this node already has another initial membership of cluster `{cluster}`, with the members \
         {}",
        members.join(", ")
    )]
    AlreadyBootstrapped {
        /// The cluster's id.
        cluster: String,
        /// The names of its members.
        members: Vec<String>,
    },
    /// Some members did not take part in time.
    #[error("the cluster was not bootstrapped within {waited:?}: {}", missing.join("; "))]
    MembersMissing {
        /// How long this node waited.
        waited: Duration,
        /// The addresses of the missing members, and why.
        missing: Vec<String>,
    },
    /// The initial membership cannot be read or written.
    #[error(transparent)]
    File(#[from] SegmentError),
}

impl From<BootstrapError> for Fault {
    fn from(error: BootstrapError) -> Self {
        let code = match &error {
            BootstrapError::File(file) if file.is_full() => FaultCode::StorageFull,
            BootstrapError::File(_) => FaultCode::Unreadable,
            _ => FaultCode::LogUnavailable,
        };
        Self::new(code, error.to_string())
    }
}
