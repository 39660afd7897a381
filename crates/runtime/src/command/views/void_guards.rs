//! Finds guards whose handler records no event with the required tag, so that two runs of it do not conflict.
//!
//! That is right for a precondition. So this module acts only on what shows otherwise: the handler records the value
//! under another tag, or a job that it has caused records the tag.

use std::collections::VecDeque;

use catga_core::sorted::{VecMap, VecSet};
use catga_core::{Condition, MessageId, NewEvent, Staged, Tag, ViewSet};

use super::tags::{required, split};

/// The most guards that are kept until their jobs run.
const OPEN_MAX: usize = 1024;

/// True if one of the views folds the event.
pub(super) type Folds<'a> = &'a dyn Fn(ViewSet, &NewEvent) -> bool;

/// One run of a handler or a subscriber.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Decider {
    pub(super) name: &'static str,
    /// The causation of the jobs that it begins.
    id: MessageId,
    /// The message that has caused it.
    pub(super) cause: Option<MessageId>,
}

impl Decider {
    pub(crate) fn command(name: &'static str, id: MessageId, cause: Option<MessageId>) -> Self {
        Self { name, id, cause }
    }

    /// The delivery of an event of the command `id`.
    pub(crate) fn delivery(name: &'static str, id: MessageId) -> Self {
        Self { name, id, cause: Some(id) }
    }

    /// The subscribers of one event share their id, and do not cause each other.
    fn has_caused(self, other: Self) -> bool {
        other.cause == Some(self.id) && (self.cause, other.id) != (Some(self.id), self.id)
    }
}

/// What a node has seen of such guards since its start.
#[derive(Debug, Default)]
pub(super) struct VoidGuards {
    /// By the name of a required tag, the name of a recorded one, and their handler: true if they have always had the
    /// same value.
    synonyms: VecMap<(String, String, &'static str), bool>,
    /// Oldest first.
    open: VecDeque<OpenGuard>,
}

#[derive(Debug)]
struct OpenGuard {
    tag: Tag,
    decider: Decider,
    read: ViewSet,
}

impl VoidGuards {
    /// Notes each required tag that no event of `staged` has.
    pub(super) fn note(
        &mut self,
        (decider, read): (Decider, ViewSet),
        staged: &Staged,
        folds: Folds<'_>,
    ) {
        let mut void = required(staged);
        staged.events.iter().flat_map(|it| &it.tags).for_each(|tag| _ = void.remove(tag));
        if void.is_empty() {
            return;
        }
        let folded = staged.events.iter().filter(|event| folds(read, event));
        let own: VecSet<_> = folded.flat_map(|event| &event.tags).map(split).collect();
        let others: VecSet<_> = own.iter().map(|(name, _)| *name).collect();
        let mut pairs = VecMap::new();
        for tag in void.keys() {
            let (name, value) = split(tag);
            for other in others.iter().filter(|it| **it != name) {
                *pairs.entry((name, *other)).or_insert(false) |= own.contains(&(other, value));
            }
            if self.open.len() == OPEN_MAX {
                self.open.pop_front();
            }
            self.open.push_back(OpenGuard { tag: tag.clone(), decider, read });
        }
        for ((name, other), is_same) in pairs {
            let key = (name.to_owned(), other.to_owned(), decider.name);
            *self.synonyms.entry(key).or_insert(true) &= is_same;
        }
    }

    /// Also requires each required value under the synonyms of its tag, which costs at most another run.
    pub(super) fn add_synonyms(&self, staged: &mut Staged) {
        if !self.synonyms.values().any(|is_same| *is_same) {
            return;
        }
        let known = required(staged);
        let mut added = Vec::new();
        for ((name, other, _), _) in self.synonyms.iter().filter(|(_, is_same)| **is_same) {
            for (tag, after) in known.iter().filter(|(tag, _)| split(tag).0 == name) {
                added.push((Tag::from_stored(format!("{other}/{}", split(tag).1)), *after));
            }
        }
        let added =
            VecMap::from_iter(added).into_iter().filter(|(tag, _)| !known.contains_key(tag));
        staged.conditions.extend(added.map(|(tag, after)| Condition::TagQuiet { tag, after }));
    }

    /// The handler that has caused `job`, and the name of its tag, if `staged` records that tag without a guard.
    pub(super) fn left_to(
        &self,
        job: Decider,
        staged: &Staged,
        folds: Folds<'_>,
    ) -> Option<(&'static str, String)> {
        let guard = self.open.iter().filter(|it| it.decider.has_caused(job)).find(|guard| {
            let mut events = staged.events.iter();
            events.any(|event| event.tags.contains(&guard.tag) && folds(guard.read, event))
                && !required(staged).contains_key(&guard.tag)
        })?;
        Some((guard.decider.name, split(&guard.tag).0.to_owned()))
    }
}
