use std::sync::Arc;

use catga_engine::Effect;
use catga_vocabulary::{Tag, Timestamp};

/// Passes each word by which an effect can be found to the callback; see
/// [`Journal::summarize_words`](crate::Journal::summarize_words).
pub type WordsOf = fn(&Effect, &mut dyn FnMut(&str));

/// Selects [streams](crate::Journal::stream_names) by the first two parts of their keys, as in
/// `catga.saga/COMMAND/KEY`. All texts are escaped as in a name.
#[derive(Clone, Copy, Debug)]
pub struct StreamPattern<'a> {
    /// The category, with its `/`.
    pub prefix: &'a str,
    /// The first part; `None` for any.
    pub first: Option<&'a str>,
    /// The second part is one of these, or begins with one unless `is_whole`. More parts may follow.
    pub seconds: &'a [String],
    /// True if `17` must not match `170`.
    pub is_whole: bool,
}

impl StreamPattern<'_> {
    /// True if the pattern selects the stream `name`.
    pub fn matches(&self, name: &str) -> bool {
        let key = name.strip_prefix(self.prefix);
        let Some((first, rest)) = key.and_then(|key| key.split_once('/')) else { return false };
        let is_second = |second: &String| {
            let Some(after) = rest.strip_prefix(second.as_str()) else { return false };
            !self.is_whole || after.is_empty() || after.starts_with('/')
        };
        self.first.is_none_or(|wanted| wanted == first) && self.seconds.iter().any(is_second)
    }
}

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
    /// Events of effects that have all the [words](WordsOf) of at least one of these lists; empty for all. Only
    /// [`skip_before`](crate::Journal::skip_before) uses them.
    pub words: Vec<Vec<String>>,
}

impl Search {
    /// An effect with this word matches all [`words`](Self::words). It stands for those of an unreadable payload.
    pub const ANY_WORD: &'static str = "";

    /// True if every event matches.
    pub fn is_for_all(&self) -> bool {
        self.names.is_empty()
            && self.tags.is_empty()
            && self.correlation.is_none()
            && self.since.is_none()
            && self.words.is_empty()
    }
}
