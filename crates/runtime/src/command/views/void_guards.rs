//! Watches void guards: calls of `Tx::require` whose handler records no event with the required tag.
//!
//! Two runs of such a handler do not conflict with each other. That is right if the tag guards a mere precondition, so
//! a void guard alone is not reported. This module acts only on two signs that the runs were meant to conflict:
//!
//! - The handler always records the required value under another tag. For example, it requires `name/ann` and records
//!   `new_name/ann`. Then `new_name` is a synonym of `name`, and each guard on `name` also requires `new_name`.
//! - A job that the handler has caused, such as a send, records the tag later without a guard. That is a finding.

use std::collections::VecDeque;

use catga_core::sorted::{VecMap, VecSet};
use catga_core::{MessageId, NewEvent, Staged, Tag, ViewSet};

use super::tags::{add_conditions, name_of, required, split, value_of};

/// The most void guards that are remembered for the jobs that their handlers may have caused.
const RECENT_MAX: usize = 1024;

/// Tells whether one of the given views folds the event.
pub(super) type Folds<'a> = &'a dyn Fn(ViewSet, &NewEvent) -> bool;

/// Identifies one run of a handler or a subscriber, so that a job can be traced to the run that has caused it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Decider {
    /// The name of the command or of the subscriber.
    pub(super) name: &'static str,
    /// The id that the jobs which this run begins have as their causation.
    id: MessageId,
    /// The id of the message that has caused this run.
    pub(super) cause: Option<MessageId>,
}

impl Decider {
    /// A run of the handler of the command `id`.
    pub(crate) fn command(name: &'static str, id: MessageId, cause: Option<MessageId>) -> Self {
        Self { name, id, cause }
    }

    /// The delivery of an event that the command `id` has recorded.
    pub(crate) fn delivery(name: &'static str, id: MessageId) -> Self {
        Self { name, id, cause: Some(id) }
    }

    /// True if this run has caused the `other` run.
    fn has_caused(self, other: Self) -> bool {
        // All deliveries of one event have the same id, which is also their cause. They do not cause each other.
        let are_sibling_deliveries = self.cause == Some(self.id) && other.id == self.id;
        other.cause == Some(self.id) && !are_sibling_deliveries
    }
}

/// What a node has seen of void guards since its start.
#[derive(Debug, Default)]
pub(super) struct VoidGuards {
    /// For each pair, true if its two tags have had the same value in every run so far.
    synonyms: VecMap<TagPair, bool>,
    /// The latest void guards, oldest first.
    recent: VecDeque<VoidGuard>,
}

/// The names of two tags that may be synonyms: one handler requires the first, and records the second instead.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct TagPair {
    required: String,
    recorded: String,
    handler: &'static str,
}

/// A tag that one run of a handler has required and not recorded.
#[derive(Debug)]
struct VoidGuard {
    tag: Tag,
    decider: Decider,
    /// The views that the handler has read.
    read: ViewSet,
}

/// A tag that a handler has required, and that one of its jobs records without a guard.
pub(super) struct LeftTag {
    /// The name of the handler.
    pub(super) required_by: &'static str,
    /// The name of the tag, without its value.
    pub(super) name: String,
}

impl VoidGuards {
    /// Notes each tag that `staged` requires and does not record, and looks for its synonyms among the recorded tags.
    pub(super) fn note(
        &mut self,
        decider: Decider,
        read: ViewSet,
        staged: &Staged,
        folds: Folds<'_>,
    ) {
        let mut void_tags = required(staged);
        for tag in staged.events.iter().flat_map(|event| &event.tags) {
            void_tags.remove(tag);
        }
        if void_tags.is_empty() {
            return;
        }

        // An event that none of the handler's views folds cannot change the handler's next decision.
        let folded = staged.events.iter().filter(|event| folds(read, event));
        let recorded: VecSet<_> = folded.flat_map(|event| &event.tags).map(split).collect();
        let recorded_names: VecSet<_> = recorded.iter().map(|(name, _)| *name).collect();

        // By a required name and a recorded name: true if the two tags share a value in this run.
        let mut shares_value = VecMap::new();
        for tag in void_tags.keys() {
            let (name, value) = split(tag);
            for other in recorded_names.iter().filter(|other| **other != name) {
                let is_shared = recorded.contains(&(other, value));
                *shares_value.entry((name, *other)).or_insert(false) |= is_shared;
            }
            if self.recent.len() == RECENT_MAX {
                self.recent.pop_front();
            }
            self.recent.push_back(VoidGuard { tag: tag.clone(), decider, read });
        }

        // A single run without a shared value shows for good that the two names are not synonyms.
        for ((name, other), is_shared) in shares_value {
            let pair = TagPair {
                required: name.to_owned(),
                recorded: other.to_owned(),
                handler: decider.name,
            };
            *self.synonyms.entry(pair).or_insert(true) &= is_shared;
        }
    }

    /// Makes `staged` require each required value under the synonyms of its tag too. A wrong guess costs at most
    /// another run of the handler.
    pub(super) fn add_synonyms(&self, staged: &mut Staged) {
        if !self.synonyms.values().any(|is_synonym| *is_synonym) {
            return;
        }

        let required = required(staged);
        let mut added = Vec::new();
        for (pair, _) in self.synonyms.iter().filter(|(_, is_synonym)| **is_synonym) {
            let other = &pair.recorded;
            for (tag, after) in required.iter().filter(|(tag, _)| name_of(tag) == pair.required) {
                let synonym = Tag::from_stored(format!("{other}/{}", value_of(tag)));
                added.push((synonym, *after));
            }
        }
        add_conditions(staged, &required, added);
    }

    /// Finds a tag that was left to `job`: the run that caused the job has a void guard on the tag, and the job's
    /// transaction `staged` records the tag without requiring it.
    pub(super) fn left_to(
        &self,
        job: Decider,
        staged: &Staged,
        folds: Folds<'_>,
    ) -> Option<LeftTag> {
        let mut guards_of_cause = self.recent.iter().filter(|guard| guard.decider.has_caused(job));
        let guard = guards_of_cause.find(|guard| {
            let mut events = staged.events.iter();
            let is_recorded =
                events.any(|event| event.tags.contains(&guard.tag) && folds(guard.read, event));
            is_recorded && !required(staged).contains_key(&guard.tag)
        })?;
        Some(LeftTag { required_by: guard.decider.name, name: name_of(&guard.tag).to_owned() })
    }
}
