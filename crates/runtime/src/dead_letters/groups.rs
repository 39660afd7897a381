//! Counts dead letters by source and cause.

use std::cmp::Reverse;
use std::collections::HashMap;

use catga_vocabulary::Timestamp;

use crate::{Letter, LetterKind};

/// The most groups that have a cause of their own. Errors may contain words that differ for each dead letter.
const GROUPS_MAX: usize = 1000;

/// The dead letters of one source that have the same cause.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct LetterGroup {
    /// Their kind.
    pub kind: LetterKind,
    /// The name of their subscriber, bridge, table or command.
    pub source: String,
    /// Their [cause](Letter::cause). After 1,000 groups, each source has one more group for all its further causes,
    /// and this is `None` there.
    pub cause: Option<String>,
    /// Their number.
    pub count: usize,
    /// The number of later events that wait behind them.
    pub waiting: usize,
    /// The number of them that are [being retried](Letter::retrying).
    pub retrying: usize,
    /// The number of them whose [discard waits](Letter::discarding).
    pub discarding: usize,
    /// True if any of them is [held](Letter::held).
    pub held: bool,
    /// The error of the dead letter that has failed last.
    pub error: String,
    /// The earliest of their last attempts.
    pub first: Option<Timestamp>,
    /// The latest of their last attempts.
    pub last: Option<Timestamp>,
}

/// The groups of a count, in the order of their first dead letters.
#[derive(Default)]
pub(super) struct Groups {
    all: Vec<LetterGroup>,
    /// The index in `all` for each kind, source and cause.
    indexes: HashMap<String, usize>,
}

impl Groups {
    pub(super) fn add(&mut self, letter: Letter) {
        let own_cause = letter.cause();
        let source_key = format!("{}\0{}", letter.kind.as_str(), letter.source);
        let mut key = format!("{source_key}\0{own_cause}");
        let mut cause = Some(own_cause);
        if self.all.len() >= GROUPS_MAX && !self.indexes.contains_key(&key) {
            key = source_key;
            cause = None;
        }

        let index = *self.indexes.entry(key).or_insert(self.all.len());
        if index == self.all.len() {
            self.all.push(LetterGroup {
                kind: letter.kind,
                source: letter.source,
                cause,
                count: 0,
                waiting: 0,
                retrying: 0,
                discarding: 0,
                held: false,
                error: String::new(),
                first: None,
                last: None,
            });
        }
        let group = &mut self.all[index];
        group.count += 1;
        group.waiting += letter.waiting;
        group.retrying += usize::from(letter.retrying);
        group.discarding += usize::from(letter.discarding);
        group.held |= letter.held;
        group.first = [group.first, letter.at].into_iter().flatten().min();
        if letter.at >= group.last {
            group.last = letter.at;
            group.error = letter.error;
        }
    }

    pub(super) fn largest_first(mut self) -> Vec<LetterGroup> {
        self.all.sort_by_key(|group| Reverse(group.count));
        self.all
    }
}
