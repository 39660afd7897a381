//! Finds the tags of `Tx::require` that match no event, and so guard nothing.
//!
//! A tag has the form `NAME/VALUE`. For example, a handler requires `email/Ann@example.com`, but its event has the tag
//! `email/ann@example.com`. Or it requires `costumer/7`, and no event declares a tag of that name.
//!
//! Such a tag is reported, but its command is not refused. A node knows only the types of events that it reads, so the
//! tag may still be right.
//!
//! This file also has the helpers for tags that all checks of guards share, such as `split` and `required`.

use std::collections::{BTreeMap, BTreeSet};

use catga_core::{Condition, EventVisitor, KeyKind, Offset, Staged, StreamEvent, StreamPlace, Tag};

/// The tags that the events of one view or one aggregate declare.
#[derive(Clone, Debug, Default)]
pub(crate) struct DeclaredTags {
    /// Maps each tag name to the kinds of its values in these events, such as text or integer.
    fields: BTreeMap<&'static str, Vec<KeyKind>>,
    /// The names of the events.
    events: BTreeSet<&'static str>,
    /// `Some(true)` if all events are implemented by the derive macro, so that `fields` is complete. `Some(false)` if
    /// an event is implemented by hand. `None` if the view does not declare which events it folds.
    are_derived: Option<bool>,
}

impl EventVisitor for DeclaredTags {
    fn visit<E: StreamEvent>(&mut self, _place: StreamPlace) {
        self.events.extend(E::NAMES.iter().copied());
        let tag_fields = E::tag_fields();
        // A hand-written event lists neither key fields nor tag fields. A derived event may have no tags either, so the
        // key fields are what tells the two apart.
        let is_derived = !E::key_fields().is_empty();
        self.add(tag_fields, is_derived);
    }
}

impl DeclaredTags {
    /// Collects the tags of the events that `visit_events` visits.
    pub(crate) fn of(visit_events: impl FnOnce(&mut Self)) -> Self {
        let mut tags = Self::default();
        visit_events(&mut tags);
        tags
    }

    /// Adds the name and the kind of each tag of one type of event.
    fn add(&mut self, fields: Vec<(&'static str, KeyKind)>, is_derived: bool) {
        *self.are_derived.get_or_insert(true) &= is_derived;
        for (name, kind) in fields {
            self.fields.entry(name).or_default().push(kind);
        }
    }

    /// True if the view declares that it folds `event`, or does not declare its events at all.
    pub(super) fn may_fold(&self, event: &str) -> bool {
        self.are_derived.is_none() || self.events.contains(event)
    }

    /// True if an event declares a tag with the name of `tag`, and the value of `tag` fits the type of that field.
    /// Also true if the declared tags are not all known.
    pub(super) fn may_have(&self, tag: &Tag) -> bool {
        let (name, value) = split(tag);
        let fits = |kind: &KeyKind| match kind {
            KeyKind::Text => !value.contains('/'),
            KeyKind::Integer => value.bytes().all(|byte| matches!(byte, b'-' | b'0'..=b'9')),
            KeyKind::Uuid => value.len() == 36 && !value.contains(char::is_uppercase),
            KeyKind::Unknown => true,
        };
        let are_all_known = self.are_derived == Some(true);
        !are_all_known || self.fields.get(name).is_some_and(|kinds| kinds.iter().any(fits))
    }
}

/// Checks the tags that `staged` requires but does not record. Returns what is wrong with one of them, if anything.
/// `is_declared` says whether an event of the handler's views, or of an aggregate, may have a given tag.
///
/// If `staged` records a similar tag, such as `email/ann` for a required `email/Ann`, the handler probably meant that
/// one. The transaction then requires the similar tag too, which costs at most another run of the handler.
pub(super) fn check(staged: &mut Staged, is_declared: impl Fn(&Tag) -> bool) -> Option<String> {
    let required = required(staged);
    let mut recorded: BTreeSet<_> = staged.events.iter().flat_map(|event| &event.tags).collect();
    let unrecorded: Vec<_> = required.iter().filter(|(tag, _)| !recorded.contains(*tag)).collect();
    if unrecorded.is_empty() {
        return None;
    }

    // The tags that the handler may have meant are those that it records without requiring them.
    recorded.retain(|tag| !required.contains_key(*tag));
    let by_name_and_value: BTreeMap<_, _> =
        recorded.iter().map(|tag| ((name_of(tag), normalized_value(tag)), *tag)).collect();
    let by_value: BTreeMap<_, _> =
        by_name_and_value.iter().map(|((_, value), tag)| (value, *tag)).collect();

    let mut problem = None;
    for (tag, after) in unrecorded {
        let name = name_of(tag);
        let value = normalized_value(tag);
        let (why, meant) = match by_name_and_value.get(&(name, value.clone())) {
            Some(meant) => {
                ("spells its value otherwise than the event that it records", Some(meant))
            }
            // A handler may well require a tag that only other handlers record.
            None if is_declared(tag) => continue,
            None => ("no event of its views has a tag of that name and type", by_value.get(&value)),
        };
        if let Some(&meant) = meant {
            staged.conditions.push(Condition::TagQuiet { tag: meant.clone(), after: *after });
        }
        problem = Some(format!("requires the tag `{name}`, but {why}"));
    }
    problem
}

/// The tags that `staged` requires. Each maps to its condition's offset: an event with that tag after the offset is a
/// conflict.
pub(super) fn required(staged: &Staged) -> BTreeMap<Tag, Offset> {
    let required = staged.conditions.iter().filter_map(|condition| match condition {
        Condition::TagQuiet { tag, after } => Some((tag.clone(), *after)),
        _ => None,
    });
    required.collect()
}

/// Gives `staged` one condition for each of the `added` tags, except for the tags that are already `required`.
pub(super) fn add_conditions(
    staged: &mut Staged,
    required: &BTreeMap<Tag, Offset>,
    added: Vec<(Tag, Offset)>,
) {
    let distinct = BTreeMap::from_iter(added);
    let new = distinct.into_iter().filter(|(tag, _)| !required.contains_key(tag));
    staged.conditions.extend(new.map(|(tag, after)| Condition::TagQuiet { tag, after }));
}

/// Splits `tag` into its name and its value.
pub(super) fn split(tag: &Tag) -> (&str, &str) {
    tag.as_str().split_once('/').unwrap_or((tag.as_str(), ""))
}

/// The part of `tag` before its value, such as `customer` in `customer/7`.
pub(super) fn name_of(tag: &Tag) -> &str {
    let (name, _) = split(tag);
    name
}

/// The part of `tag` after its name, such as `7` in `customer/7`.
pub(super) fn value_of(tag: &Tag) -> &str {
    let (_, value) = split(tag);
    value
}

/// The value of `tag` in lower case and without blanks or punctuation, so that two spellings of a value are equal.
fn normalized_value(tag: &Tag) -> String {
    // Remove the escapes of `/` and `%` first. Otherwise the filter below would keep their `2F` and `25`.
    let value = value_of(tag).replace("%2F", "").replace("%25", "");
    let lower_case = value.chars().flat_map(char::to_lowercase);
    lower_case.filter(|character| character.is_alphanumeric()).collect()
}
