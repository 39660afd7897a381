use catga_core::{Condition, Offset};
use catga_engine::RecordWrite;

/// The result of examining a sealed segment of the history; see
/// [`Journal::plan_compaction`](crate::Journal::plan_compaction).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Compaction {
    /// The offset of the first effect of the segment.
    pub first: Offset,
    /// The offset of its last effect.
    pub last: Offset,
    /// The records that make every node rewrite the segment; empty if a rewrite would free too little space.
    pub records: Vec<RecordWrite>,
    /// The conditions under which to commit these records.
    pub conditions: Vec<Condition>,
}
