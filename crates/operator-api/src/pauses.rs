//! The replies of `/cluster/pauses`.

use catga_vocabulary::Timestamp;
use serde::{Deserialize, Serialize};

/// A schedule, a subscriber or the jobs of a command that an operator has paused.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(utoipa::ToSchema), schema(as = CatgaPause))]
pub struct PausedWork {
    /// `schedule`, `subscriber` or `send`.
    pub kind: String,
    /// The name of the schedule, the subscriber or the command.
    pub name: String,
    /// When it was paused.
    #[cfg_attr(feature = "schemas", schema(value_type = String))]
    pub since: Timestamp,
    /// The operator who has paused it; null for a viewer.
    pub by: Option<String>,
    /// The note of that operator; null for a viewer.
    pub reason: Option<String>,
}
