use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// What the holder of a pass may do. Each role includes those before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
#[schema(as = CatgaRole)]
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
