//! Makes two handlers conflict that claim the same value under different tags.
//!
//! A handler claims a value if it requires a tag and also records an event with that tag. For example, `Register`
//! claims `name/ann`, and `Rename` claims `new_name/ann`. Neither guard sees the event of the other handler, so both
//! could take the name. Once this node has seen both kinds of claims, each handler also requires its value under the
//! other's tag.
//!
//! If two values are equal only by chance, the only cost is that one handler runs again.

use catga_core::sorted::VecSet;
use catga_core::{NewEvent, Staged, Tag};

use super::tags::{add_conditions, required, split};

/// The most kinds of claims that are kept. There is a limit since a program may compute the names of tags.
const KINDS_MAX: usize = 256;

/// The kinds of claims that a node has seen since its start.
#[derive(Debug, Default)]
pub(super) struct Claims {
    kinds: Vec<ClaimKind>,
}

/// All claims that one type of event has made under one name of a tag.
#[derive(Debug)]
struct ClaimKind {
    event_name: String,
    tag_name: String,
    /// The names of the event's tags that have had the claimed value in every claim so far. A guard on one of these
    /// names already sees the claims of this kind.
    visible_by: VecSet<String>,
}

impl Claims {
    /// Notes the claims of `staged`, and also requires each claimed value under the tags of the other kinds of claims.
    ///
    /// Only those kinds count whose event is folded by a view that the handler has read. `is_read` tells that from the
    /// name of the event.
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
