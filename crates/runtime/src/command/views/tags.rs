//! Finds the tags of `Tx::require` that match no event.
//!
//! No command is refused for one: a node knows only the events that it reads, so the tag may still be right.

use catga_core::sorted::{VecMap, VecSet};
use catga_core::{Condition, EventVisitor, KeyKind, Offset, Staged, StreamEvent, StreamPlace, Tag};

/// The tags that the events of a view or an aggregate declare.
#[derive(Clone, Debug, Default)]
pub(crate) struct DeclaredTags {
    fields: VecMap<&'static str, Vec<KeyKind>>,
    /// The names of the events.
    events: VecSet<&'static str>,
    /// False if an event was implemented by hand. None if the view names no events.
    are_derived: Option<bool>,
}

impl EventVisitor for DeclaredTags {
    fn visit<E: StreamEvent>(&mut self, _place: StreamPlace) {
        self.events.extend(E::NAMES.iter().copied());
        self.add(E::tag_fields(), !E::key_fields().is_empty());
    }
}

impl DeclaredTags {
    pub(crate) fn of(visit_events: impl FnOnce(&mut Self)) -> Self {
        let mut tags = Self::default();
        visit_events(&mut tags);
        tags
    }

    fn add(&mut self, fields: Vec<(&'static str, KeyKind)>, is_derived: bool) {
        *self.are_derived.get_or_insert(true) &= is_derived;
        for (name, kind) in fields {
            self.fields.entry(name).or_default().push(kind);
        }
    }

    pub(super) fn may_fold(&self, event: &str) -> bool {
        self.are_derived.is_none() || self.events.contains(event)
    }

    pub(super) fn may_have(&self, tag: &Tag) -> bool {
        let (name, value) = split(tag);
        let fits = |kind: &KeyKind| match kind {
            KeyKind::Text => !value.contains('/'),
            KeyKind::Integer => value.bytes().all(|it| matches!(it, b'-' | b'0'..=b'9')),
            KeyKind::Uuid => value.len() == 36 && !value.contains(char::is_uppercase),
            KeyKind::Unknown => true,
        };
        self.are_derived != Some(true)
            || self.fields.get(name).is_some_and(|kinds| kinds.iter().any(fits))
    }
}

/// Says what is wrong with a required tag, if anything. The transaction then also requires the similar tag of its own
/// events, which costs at most another run.
pub(super) fn check(staged: &mut Staged, is_declared: impl Fn(&Tag) -> bool) -> Option<String> {
    let all = required(staged);
    let mut own: VecSet<_> = staged.events.iter().flat_map(|event| &event.tags).collect();
    let required: Vec<_> = all.iter().filter(|(tag, _)| !own.contains(*tag)).collect();
    if required.is_empty() {
        return None;
    }
    own.retain(|tag| !all.contains_key(*tag));
    let by_name: VecMap<_, _> = own.iter().map(|it| ((split(it).0, letters(it)), *it)).collect();
    let by_value: VecMap<_, _> = by_name.iter().map(|((_, value), it)| (value, *it)).collect();
    let mut problem = None;
    for (tag, after) in required {
        let name = split(tag).0;
        let value = letters(tag);
        let (why, similar) = match by_name.get(&(name, value.clone())) {
            Some(own) => ("spells its value otherwise than the event that it records", Some(own)),
            None if is_declared(tag) => continue,
            None => ("no event of its views has a tag of that name and type", by_value.get(&value)),
        };
        let guard = similar.map(|own| Condition::TagQuiet { tag: (*own).clone(), after: *after });
        staged.conditions.extend(guard);
        problem = Some(format!("requires the tag `{name}`, but {why}"));
    }
    problem
}

/// The tags of the conditions, each with the offset after which it must be quiet.
pub(super) fn required(staged: &Staged) -> VecMap<Tag, Offset> {
    let required = staged.conditions.iter().filter_map(|condition| match condition {
        Condition::TagQuiet { tag, after } => Some((tag.clone(), *after)),
        _ => None,
    });
    required.collect()
}

pub(super) fn split(tag: &Tag) -> (&str, &str) {
    tag.as_str().split_once('/').unwrap_or((tag.as_str(), ""))
}

/// The value of a tag without its case, blanks and punctuation.
fn letters(tag: &Tag) -> String {
    let value = split(tag).1.replace("%2F", "").replace("%25", "");
    value.chars().flat_map(char::to_lowercase).filter(|it| it.is_alphanumeric()).collect()
}
