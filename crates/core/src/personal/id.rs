use std::borrow::Cow;
use std::sync::Arc;

use crate::stream::key_text;

/// The id of a person, in the form that is stored and in the form that the program has written.
#[derive(Clone, PartialEq, Eq, Hash)]
pub(super) struct PersonId {
    /// As [`person_id`](super::person_id) returns it.
    pub(super) stored: Arc<str>,
    /// None if it is the same, as for most ids.
    text: Option<Arc<str>>,
}

impl PersonId {
    pub(super) fn new(stored: impl Into<Arc<str>>) -> Self {
        let stored = stored.into();
        let text = match key_text(&stored) {
            Cow::Owned(text) => Some(text.into()),
            Cow::Borrowed(_) => None,
        };
        Self { stored, text }
    }

    pub(super) fn text(&self) -> &str {
        self.text.as_ref().unwrap_or(&self.stored)
    }
}
