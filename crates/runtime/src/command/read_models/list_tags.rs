//! Finds the required tags that narrow the condition of a list.
//!
//! The tag `course/7` covers `by(COURSE).is(7)`, since the events that change this list have the tag. It covers neither
//! `by(COURSE).is(8)`, nor a range or a prefix, which have other values too. It also does not cover
//! `by(STUDENT).is(7)`, whose value is the same only by chance. So the name of the index must include that of the tag,
//! as `open_course` does.

use std::collections::BTreeSet;

use catga_vocabulary::{IndexKey, Tag, key_text};
use uuid::Uuid;

use super::declared_events::name_and_value;

/// The tags that one run of a handler requires, as the values of indexes.
pub(super) struct ListTags<'a>(Vec<(&'a Tag, Vec<u8>)>);

impl<'a> ListTags<'a> {
    pub(super) fn new(required: &'a BTreeSet<Tag>) -> Self {
        let mut encoded = Vec::new();
        for tag in required {
            encoded.extend(encodings(tag).into_iter().map(|value| (tag, value)));
        }
        Self(encoded)
    }

    /// The tags that cover a list whose values in `index` begin with `equal`.
    pub(super) fn covering(&self, index: &str, equal: &[u8]) -> BTreeSet<Tag> {
        self.0
            .iter()
            .filter(|(tag, value)| equal.starts_with(value) && is_named_after(index, tag))
            .map(|(tag, _)| Tag::clone(tag))
            .collect()
    }
}

fn is_named_after(index: &str, tag: &Tag) -> bool {
    let (name, _) = name_and_value(tag);
    format!("_{index}_").contains(&format!("_{name}_"))
}

/// All encodings that the value of `tag` may have in an index. A tag keeps its parts as texts, without their types.
fn encodings(tag: &Tag) -> Vec<Vec<u8>> {
    let (_, value) = name_and_value(tag);
    let mut encodings = vec![Vec::new()];
    for part in value.split('/') {
        let text = key_text(part);
        let mut longer = Vec::new();
        for start in &encodings {
            longer.push(followed_by(start, &text));
            longer.extend(text.parse::<i128>().ok().map(|number| followed_by(start, &number)));
            longer.extend(Uuid::try_parse(&text).ok().map(|id| followed_by(start, &id)));
        }
        encodings = longer;
    }
    encodings
}

fn followed_by(start: &[u8], part: &impl IndexKey) -> Vec<u8> {
    let mut encoded = start.to_vec();
    part.encode_key(&mut encoded);
    encoded
}

#[cfg(test)]
mod tests {
    use super::*;

    fn covers(tag: Tag, index: &str, equal: &[u8]) -> bool {
        !ListTags::new(&BTreeSet::from([tag])).covering(index, equal).is_empty()
    }

    #[test]
    fn a_tag_covers_the_lists_that_begin_with_its_value() {
        let id = Uuid::from_u128(7);
        let text = followed_by(&[], &"a/b");
        let pair = followed_by(&text, &7_u8);
        assert!(covers(Tag::new("shop", &id), "shop", &followed_by(&[], &id)));
        assert!(covers(Tag::new("shop", "a/b"), "open_shop", &text));
        assert!(covers(Tag::new("shop", "a/b"), "shop_and_day", &pair));
        assert!(covers(Tag::new("shop", &("a/b", 7_u8)), "shop", &pair));

        assert!(!covers(Tag::new("shop", &("a/b", 7_u8)), "shop", &text));
        assert!(!covers(Tag::new("shop", "a"), "shop", &text));
        assert!(!covers(Tag::new("shop", "a/b"), "workshop", &text));
        assert!(!covers(Tag::new("shop", ""), "shop", &[]));
    }
}
