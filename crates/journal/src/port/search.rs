use std::sync::Arc;

use catga_core::{Tag, Timestamp};

/// The search criteria of a reader, so that a journal can [skip](crate::Journal::skip_after) the parts of the history
/// without a match.
///
/// ```
/// let mut search = catga_journal::Search::default();
/// assert!(search.is_for_all());
/// search.correlation = Some("checkout-17".into());
/// assert!(!search.is_for_all());
/// ```
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Search {
    /// Events with any of these stored names; empty for all.
    pub names: Vec<Arc<str>>,
    /// Events with all of these tags.
    pub tags: Vec<Tag>,
    /// Events with this correlation id.
    pub correlation: Option<Arc<str>>,
    /// Events of this time or later.
    pub since: Option<Timestamp>,
}

impl Search {
    /// True if every event matches.
    pub fn is_for_all(&self) -> bool {
        self.names.is_empty()
            && self.tags.is_empty()
            && self.correlation.is_none()
            && self.since.is_none()
    }
}
