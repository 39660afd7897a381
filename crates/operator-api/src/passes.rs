//! The replies of `/cluster/passes`, and the roles of passes.

use std::fmt;
use std::str::FromStr;

use catga_vocabulary::Timestamp;
use serde::{Deserialize, Serialize};

/// A pass, without its secret.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(utoipa::ToSchema), schema(as = CatgaPass))]
#[serde(rename_all = "camelCase")]
pub struct Pass {
    /// Identifies the pass, and is no secret.
    pub id: String,
    /// The name under which its changes are logged.
    pub name: String,
    /// What its holder may do.
    pub role: Role,
    /// When it stops working.
    #[cfg_attr(feature = "schemas", schema(value_type = String, format = DateTime))]
    pub expires_at: Timestamp,
    /// True if it was created without a quorum, and works only at this node.
    pub is_local: bool,
}

/// A pass that was just created.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(utoipa::ToSchema), schema(as = CatgaNewPass))]
pub struct NewPass {
    /// The secret, for the header `Catga-Pass`. No node can show it again.
    pub pass: String,
    /// The pass.
    #[serde(flatten)]
    pub details: Pass,
}

/// What the holder of a pass may do. Each role includes those before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
#[cfg_attr(feature = "schemas", derive(utoipa::ToSchema), schema(as = CatgaRole))]
pub enum Role {
    /// Sees nodes, charts, counts, codes and the names of messages, but no data.
    Viewer,
    /// Also sees all data of all tenants.
    Reader,
    /// May also repair sagas and deliveries, and record a profile.
    Operator,
}

impl Role {
    /// Returns its name in URLs and on the command line: `viewer`, `reader` or `operator`.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Viewer => "viewer",
            Self::Reader => "reader",
            Self::Operator => "operator",
        }
    }
}

impl fmt::Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

impl FromStr for Role {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let mut roles = [Self::Viewer, Self::Reader, Self::Operator].into_iter();
        roles.find(|role| role.as_str() == text).ok_or("it must be viewer, reader or operator")
    }
}
