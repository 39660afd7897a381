//! Finds a stored name of a variant that its type reads as the catch-all of `#[serde(other)]`.
//!
//! The name is missing once the value is encoded again. If an invented name gives the same value, it is no alias. If
//! the type refuses a list in its place, it is no ignored field.

use std::collections::BTreeMap;

use catga_core::Reread;
use catga_core::sorted::VecMap;
use rmpv::Value;

use super::field_probe::{PLACES_MAX, PROBES_MAX, Reader, encode, parse, part_at};

const INVENTED: &str = "\u{1}unknown";

/// The indexes that lead to a text.
type Place = Vec<usize>;

/// Returns such a name in `stored`, which `reader` has made `read`.
pub(super) fn lost_variant(
    reader: Reader,
    (stored, is_json): (&Value, bool),
    read: &Value,
) -> Option<String> {
    let (read, mut probes) = (texts(read), VecMap::new());
    let is_as_before = |changed: Option<Value>| {
        let Reread { bytes, .. } = reader(&encode(&changed?, is_json)?).ok()?;
        let (value, _) = parse(&bytes)?;
        let again = texts(&value);
        Some(again.iter().map(|it| (it.0, it.1.len())).eq(read.iter().map(|it| (it.0, it.1.len()))))
    };
    let all = texts(stored);
    let lost = all.iter().filter(|(key, _)| !read.contains_key(*key)).filter(|((path, _), _)| {
        probes.entry(path.clone()).or_insert(0..PLACES_MAX).next().is_some()
    });
    for ((_, name), places) in lost.take(PROBES_MAX / 2) {
        let with = |new: Value| is_as_before(replaced(stored, &places[0], new));
        if with(INVENTED.into()) == Some(true) && with(Value::Array(Vec::new())).is_none() {
            return Some((*name).to_owned());
        }
    }
    None
}

/// The places of the texts that are values in `root`, by the names that lead to them and the text. The items of a list
/// are taken together, since a set is read in another order.
fn texts(root: &Value) -> BTreeMap<(Vec<&str>, &str), Vec<Place>> {
    let (mut found, mut open) = (BTreeMap::<_, Vec<_>>::new(), vec![(root, vec![], vec![])]);
    while let Some((value, path, place)) = open.pop() {
        let entries = value.as_map().into_iter().flatten().map(|(name, it)| (name.as_str(), it));
        let items = value.as_array().into_iter().flatten().map(|it| (None, it));
        for (index, (name, inner)) in entries.chain(items).enumerate() {
            if inner.is_map() || inner.is_array() || inner.is_str() {
                let path = [&path[..], name.as_slice()].concat();
                open.push((inner, path, [&place[..], &[index]].concat()));
            }
        }
        if let Some(text) = value.as_str() {
            found.entry((path, text)).or_default().push(place);
        }
    }
    found
}

fn replaced(root: &Value, place: &[usize], new: Value) -> Option<Value> {
    let mut root = root.clone();
    *part_at(&mut root, place)? = new;
    Some(root)
}
