//! The reply of `/cluster/backup`.

use serde::{Deserialize, Serialize};

/// A complete backup.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(utoipa::ToSchema))]
#[serde(rename_all = "camelCase")]
pub struct BackupMade {
    /// Its number in the backup directory.
    pub number: u64,
    /// The last journal position that it includes.
    pub position: String,
    /// When it was started.
    pub at: String,
    /// The id of the cluster; empty for a node without peers.
    pub cluster: String,
    /// The node that made it.
    pub node: String,
    /// The shard of that node, if the program has shards.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub shard: Option<String>,
    /// How many pieces it consists of.
    pub pieces: u64,
    /// The size of all pieces.
    pub bytes: u64,
    /// How many pieces were copied.
    pub new_pieces: u64,
    /// How many bytes were copied.
    pub new_bytes: u64,
    /// The views that it lacks, and that a restore cannot rebuild whole.
    pub lacking: Vec<String>,
}
