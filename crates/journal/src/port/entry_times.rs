use std::time::Duration;

use crate::LogIndex;

/// When an entry was appended and delivered on the proposing node, by that host's clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct EntryTimes {
    /// Its position in the log.
    pub index: LogIndex,
    /// When it was passed to the log.
    pub appended: Duration,
    /// When the log delivered it as committed.
    pub delivered: Duration,
}
