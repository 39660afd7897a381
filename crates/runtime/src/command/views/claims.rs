//! Makes two handlers conflict if they claim the same value under different tags.
//!
//! A handler claims a value if it requires a tag and also records an event with that tag. For example, `Register`
//! claims `name/ann`, and `Rename` claims `new_name/ann`. Neither handler's `tx.require` notices the other's event, so
//! both could take the name. Once this node has seen both kinds of claims, each handler also requires its value under
//! the other's tag.
//!
//! If two values are equal only by chance, the only cost is that one handler runs again.

use std::collections::BTreeSet;

use catga_core::{NewEvent, Staged, Tag};

use super::tags::{add_conditions, required, split};

/// At most this many `ClaimKind`s are kept. The limit is needed because a program may compute tag names at run time.
const KINDS_MAX: usize = 256;

/// The kinds of claims that a node has seen since its start.
#[derive(Debug, Default)]
pub(super) struct Claims {
    kinds: Vec<ClaimKind>,
}

/// A kind of claim: one event type with one tag name, such as `Renamed` with `new_name`.
#[derive(Debug)]
struct ClaimKind {
    event_name: String,
    tag_name: String,
    /// The tag names under which the event has carried the claimed value in every claim so far. For example, if each
    /// `Renamed` has both `new_name/ann` and `name/ann`, these are `new_name` and `name`. A handler that requires a tag
    /// with one of these names already conflicts with such claims, and needs no added condition.
    visible_by: BTreeSet<String>,
}

impl Claims {
    /// Notes the claims of `staged`, and also requires each claimed value under the tags of the other kinds of claims.
    ///
    /// A kind is considered only if the handler has read a view that folds the kind's event. `is_read` answers that for
    /// an event name.
    pub(super) fn widen(&mut self, staged: &mut Staged, is_read: impl Fn(&str) -> bool) {
        let required = required(staged);
        let mut added = Vec::new();
        for event in &staged.events {
            let claimed = event.tags.iter().filter_map(|tag| required.get_key_value(tag));
            for (tag, after) in claimed {
                let (name, value) = split(tag);
                self.note(event, name, value);

                for kind in &self.kinds {
                    if !kind.visible_by.contains(name) && is_read(&kind.event_name) {
                        let other = Tag::from_stored(format!("{}/{value}", kind.tag_name));
                        added.push((other, *after));
                    }
                }
            }
        }
        add_conditions(staged, &required, added);
    }

    /// Notes that `event` claims `value` under the tag `tag_name`.
    fn note(&mut self, event: &NewEvent, tag_name: &str, value: &str) {
        let names_with_value = event.tags.iter().filter_map(|tag| {
            let (other_name, other_value) = split(tag);
            (other_value == value).then_some(other_name)
        });
        let is_same_kind =
            |kind: &&mut ClaimKind| kind.event_name == event.name && kind.tag_name == tag_name;

        if let Some(kind) = self.kinds.iter_mut().find(is_same_kind) {
            kind.visible_by.retain(|kept| names_with_value.clone().any(|name| name == kept));
        } else if self.kinds.len() < KINDS_MAX {
            let visible_by = names_with_value.map(str::to_owned).collect();
            self.kinds.push(ClaimKind {
                event_name: event.name.to_string(),
                tag_name: tag_name.to_owned(),
                visible_by,
            });
        }
    }
}
