use catga_engine::{Effect, RecordWrite};
use catga_vocabulary::{Condition, Offset};

/// The result of examining a sealed segment of the history; see
/// [`Journal::plan_compaction`](crate::Journal::plan_compaction).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Compaction {
    /// The offset of the first effect of the segment.
    pub first: Offset,
    /// The offset of its last effect, or that of the last segment with which it is merged.
    pub last: Offset,
    /// The records that make every node rewrite the segment; empty if a rewrite would free too little space.
    pub records: Vec<RecordWrite>,
    /// The conditions under which to commit these records.
    pub conditions: Vec<Condition>,
}

/// What readers need of old effects that are not forgotten. A compaction keeps it. The default keeps all their writes,
/// and the answers of those with events.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct HistoryReaders {
    /// The [label](crate::EffectSearch::label) that searches give to a write. An overwritten write without a label is
    /// removed. One with a label loses its value, if an empty value has the same label.
    pub label: fn(&RecordWrite) -> Option<String>,
    /// True if the readers of an effect's events also read its answer or its [annotation](crate::Annotation).
    pub needs_answer: fn(&Effect) -> bool,
}

impl Default for HistoryReaders {
    fn default() -> Self {
        Self {
            label: |write| Some(write.value.as_deref().unwrap_or_default().len().to_string()),
            needs_answer: |_| true,
        }
    }
}
