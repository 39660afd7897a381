//! Makes two guards conflict that claim one value under different tags, such as `name` and `new_name`.
//!
//! A handler claims a value if it requires a tag and records it. If the two values are equal by chance, one handler
//! only runs again.

use catga_core::sorted::{VecMap, VecSet};
use catga_core::{Condition, Staged, Tag};

use super::tags::{required, split};

/// The most kinds of claims that are kept, since a program may compute the names of tags.
const KINDS_MAX: usize = 256;

/// The kinds of claims that a node has seen since its start.
#[derive(Debug, Default)]
pub(super) struct Claims(Vec<Kind>);

#[derive(Debug)]
struct Kind {
    event: String,
    tag: String,
    /// The names of the tags that had the value in each such claim. A guard on one of them already sees it.
    visible_by: VecSet<String>,
}

impl Claims {
    /// Notes the claims of `staged`, and also requires their values under the tags of other claims. `is_read` is true
    /// for an event of the views that the handler has read.
    pub(super) fn widen(&mut self, staged: &mut Staged, is_read: impl Fn(&str) -> bool) {
        let known = required(staged);
        let mut added = Vec::new();
        for event in &staged.events {
            for (tag, after) in event.tags.iter().filter_map(|tag| known.get_key_value(tag)) {
                let (name, value) = split(tag);
                let names = event.tags.iter().map(split).filter(|it| it.1 == value).map(|it| it.0);
                if let Some(kind) =
                    self.0.iter_mut().find(|it| it.event == event.name && it.tag == name)
                {
                    kind.visible_by.retain(|kept| names.clone().any(|it| it == kept));
                } else if self.0.len() < KINDS_MAX {
                    let visible_by = names.map(str::to_owned).collect();
                    self.0.push(Kind {
                        event: event.name.to_string(),
                        tag: name.to_owned(),
                        visible_by,
                    });
                }
                let unseen =
                    self.0.iter().filter(|it| !it.visible_by.contains(name) && is_read(&it.event));
                added.extend(
                    unseen.map(|it| (Tag::from_stored(format!("{}/{value}", it.tag)), *after)),
                );
            }
        }
        let added =
            VecMap::from_iter(added).into_iter().filter(|(tag, _)| !known.contains_key(tag));
        staged.conditions.extend(added.map(|(tag, after)| Condition::TagQuiet { tag, after }));
    }
}
