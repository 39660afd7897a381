//! The replies of `/cluster/schedules`.

use catga_vocabulary::Timestamp;
use serde::{Deserialize, Serialize};

/// A schedule. Viewers get all of it, so it has nothing of the command.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(utoipa::ToSchema), schema(as = CatgaSchedule))]
pub struct Schedule {
    /// Its name.
    pub name: String,
    /// Its cron expression and time zone.
    pub cron: String,
    /// The last occurrence that was sent.
    #[cfg_attr(feature = "schemas", schema(required, value_type = Option<String>))]
    pub last: Option<Timestamp>,
    /// The next occurrence; null if this node does not have the schedule.
    #[cfg_attr(feature = "schemas", schema(required, value_type = Option<String>))]
    pub next: Option<Timestamp>,
}
