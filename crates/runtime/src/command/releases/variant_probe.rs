//! Finds a stored enum variant that the enum no longer has, and that is therefore decoded as the enum's
//! `#[serde(other)]` catch-all.
//!
//! For example, a payload has `"Express"`, and the enum has only `Standard` and `Unknown`. The payload is *reread*:
//! decoded as its type, and encoded again. `"Express"` comes back as `"Unknown"`. Any *text* (string value) that
//! disappears like this is a suspect. Two *probes*, which reread edited copies of the payload, then rule out the other
//! reasons why a text may disappear:
//!
//! 1. With an invented name in place of the text, the result is the same. So the text is no alias of a variant.
//! 2. With a list in place of the text, decoding fails. So the text is not in a field that the type ignores.

use std::collections::BTreeMap;

use catga_core::Reread;
use rmpv::Value;

use super::field_probe::{LOCATIONS_MAX, PROBES_MAX, Reader};
use super::payload_tree::{Location, Part, Path, PayloadTree};

/// A name that no variant has.
const INVENTED: &str = "\u{1}unknown";

/// A string value in a payload, which may be the name of a variant.
struct Text<'a> {
    path: Path<'a>,
    text: &'a str,
    location: Location,
}

impl<'a> Text<'a> {
    /// What texts are sorted and compared by. The location is left out, since rereading may reorder a set.
    fn key(&self) -> (&[&'a str], &'a str) {
        (&self.path, self.text)
    }
}

/// Returns the name of a variant in `stored` that the type of `reader` reads as its catch-all. `reread` is `stored`
/// after `reader` has decoded it and encoded it again.
pub(super) fn lost_variant(
    reader: Reader,
    stored: &PayloadTree,
    reread: &PayloadTree,
) -> Option<String> {
    let reread_texts = texts(reread);
    // Rereads a copy that has `replacement` at `location`, and says whether the result has the same texts as `reread`.
    // `None` if the copy does not decode.
    let reads_the_same = |location: &[usize], replacement: Value| {
        let copy = stored.with_value(location, replacement)?;
        let Reread { bytes, .. } = reader(&copy).ok()?;
        let reread_copy = PayloadTree::parse(&bytes)?;
        Some(texts(&reread_copy).iter().map(Text::key).eq(reread_texts.iter().map(Text::key)))
    };

    let mut stored_texts = texts(stored);
    stored_texts.dedup_by(|one, other| one.key() == other.key());
    let disappeared = stored_texts.iter().filter(|stored| {
        reread_texts.binary_search_by(|reread| reread.key().cmp(&stored.key())).is_err()
    });
    // All items of a list have the same path. Probe only a few texts of each path, so that a long list cannot use up
    // all probes.
    let mut locations_left = BTreeMap::new();
    let suspects = disappeared.filter(|suspect| {
        locations_left.entry(suspect.path.clone()).or_insert(0..LOCATIONS_MAX).next().is_some()
    });

    // Each suspect takes up to two probes.
    for Text { text, location, .. } in suspects.take(PROBES_MAX / 2) {
        let is_like_any_name = reads_the_same(location, INVENTED.into()) == Some(true);
        if is_like_any_name && reads_the_same(location, Value::Array(Vec::new())).is_none() {
            return Some((*text).to_owned());
        }
    }
    None
}

/// The string values in `tree`, sorted by [`Text::key`]. The names of fields are not among them.
fn texts(tree: &PayloadTree) -> Vec<Text<'_>> {
    let mut found = Vec::new();
    for Part { value, path, location } in tree.parts(Value::is_str) {
        found.push(Text { path, text: value.as_str().unwrap_or_default(), location });
    }
    found.sort_by(|one, other| one.key().cmp(&other.key()));
    found
}
