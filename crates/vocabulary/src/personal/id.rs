use std::sync::Arc;

use crate::split_owner;
use crate::stream::key_text;

/// The id of a person, in the form that is stored and in the form that the program has written.
#[derive(Clone, PartialEq, Eq, Hash)]
pub(super) struct PersonId {
    /// As [`person_id`](super::person_id) returns it, and then the tenant if the person has one.
    pub(super) stored: Arc<str>,
    /// None if it is the same, as for most ids.
    text: Option<Arc<str>>,
}

impl PersonId {
    pub(super) fn new(stored: impl Into<Arc<str>>) -> Self {
        let stored = stored.into();
        let text = key_text(split_owner(&stored).0);
        let text = (text.len() != stored.len()).then(|| text.into());
        Self { stored, text }
    }

    pub(super) fn text(&self) -> &str {
        self.text.as_ref().unwrap_or(&self.stored)
    }
}
