//! Watches void guards: calls of `Tx::require` whose handler records no event with the required tag.
//!
//! Two runs of such a handler do not conflict with each other. That is fine if the tag guards a mere precondition, as
//! when an order only requires that its customer is not blocked. So a void guard alone is not reported. This module
//! acts only on two signs that the runs were meant to conflict:
//!
//! - The handler always records the required value under another tag. For example, it requires `name/ann` and records
//!   `new_name/ann`. Then `new_name` is a synonym of `name`, and each guard on `name` also requires `new_name`.
//! - A job that the handler has caused, such as a send, records the tag later without a guard. That is a finding.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use catga_core::{MessageId, NewEvent, Staged, Tag, ViewSet};

use super::tags::{add_conditions, name_of, required, split, value_of};

/// At most this many void guards are remembered, so that a later job can be matched with the guard of the handler that
/// caused it.
const RECENT_MAX: usize = 1024;

/// Tells whether one of the given views folds the event.
pub(super) type Folds<'a> = &'a dyn Fn(ViewSet, &NewEvent) -> bool;

/// Identifies one run of a handler or a subscriber, so that a job can be traced to the run that has caused it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Decider {
    /// The name of the command or of the subscriber.
    pub(super) name: &'static str,
    /// The id of this run. The jobs that it begins have this id as their `cause`.
    id: MessageId,
    /// The id of the message that has caused this run.
    pub(super) cause: Option<MessageId>,
}

impl Decider {
    /// A run of the handler of the command `id`.
    pub(crate) fn command(name: &'static str, id: MessageId, cause: Option<MessageId>) -> Self {
        Self { name, id, cause }
    }

    /// A run of the subscriber `name`, for an event that the command `id` has recorded.
    pub(crate) fn delivery(name: &'static str, id: MessageId) -> Self {
        Self { name, id, cause: Some(id) }
    }

    /// True if this run has caused the `other` run.
    fn has_caused(self, other: Self) -> bool {
        // In a delivery, both `id` and `cause` are the id of the command that recorded the event. Two deliveries of one
        // event would thus seem to cause each other, so exclude that case.
        let are_sibling_deliveries = self.cause == Some(self.id) && other.id == self.id;
        other.cause == Some(self.id) && !are_sibling_deliveries
    }
}

/// What a node has seen of void guards since its start.
#[derive(Debug, Default)]
pub(super) struct VoidGuards {
    /// For each pair, true if its two tags have had the same value in every run so far.
    synonyms: BTreeMap<TagPair, bool>,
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

        // Consider only the events that are folded by a view that the handler has read. No other event can change the
        // handler's next decision.
        let folded = staged.events.iter().filter(|event| folds(read, event));
        let recorded: BTreeSet<_> = folded.flat_map(|event| &event.tags).map(split).collect();
        let recorded_names: BTreeSet<_> = recorded.iter().map(|(name, _)| *name).collect();

        // For each pair of a required and a recorded tag name: true if the two tags have the same value in this run.
        let mut shares_value = BTreeMap::new();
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

    /// Adds conditions for the synonyms of the required tags: if `staged` requires `name/ann`, it also requires
    /// `new_name/ann`. A wrong guess costs at most another run of the handler.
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

    /// Finds a tag that a handler has left for `job` to record. The run that caused the job required the tag without
    /// recording it, and the job's transaction `staged` now records the tag without requiring it.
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
