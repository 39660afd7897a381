//! The replies of `/cluster/people`.

use serde::{Deserialize, Serialize};

/// The result of a rotation.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(utoipa::ToSchema))]
pub struct Rotated {
    /// The number of keys that had another root key.
    pub rotated: u64,
}
