//! The replies of `/cluster/leases`.

use catga_vocabulary::Timestamp;
use serde::{Deserialize, Serialize};

/// A lease that a process holds, or has held and that has not expired yet.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(utoipa::ToSchema), schema(as = CatgaLease))]
#[serde(rename_all = "camelCase")]
pub struct Lease {
    /// Its name.
    pub name: String,
    /// The node of the holder.
    pub node: String,
    /// Its fencing token.
    pub token: u64,
    /// When it was acquired, by the clock of that node.
    #[cfg_attr(feature = "schemas", schema(value_type = String))]
    pub since: Timestamp,
}
