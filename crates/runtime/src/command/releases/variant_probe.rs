//! Finds a stored name of a variant that its type reads as the catch-all of `#[serde(other)]`.
//!
//! The name is missing once the value is encoded again. If an invented name gives the same value, it is no alias. If
//! the type refuses a list in its place, it is no ignored field.

use catga_core::Reread;
use catga_core::sorted::{VecMap, sort_by};
use rmpv::Value;

use super::field_probe::{
    PLACES_MAX, PROBES_MAX, Path, Place, Reader, encode, parse, part_at, parts,
};

const INVENTED: &str = "\u{1}unknown";

/// Returns such a name in `stored`, which `reader` has made `read`.
pub(super) fn lost_variant(
    reader: Reader,
    (stored, is_json): (&Value, bool),
    read: &Value,
) -> Option<String> {
    let read = texts(read);
    let mut probes = VecMap::new();
    let is_as_before = |changed: Option<Value>| {
        let Reread { bytes, .. } = reader(&encode(&changed?, is_json)?).ok()?;
        let (value, _) = parse(&bytes)?;
        Some(texts(&value).iter().map(|it| &it.0).eq(read.iter().map(|it| &it.0)))
    };
    let mut all = texts(stored);
    all.dedup_by(|one, other| one.0 == other.0);
    let lost = all.iter().filter(|(key, _)| read.binary_search_by(|it| it.0.cmp(key)).is_err());
    let lost = lost.filter(|((path, _), _)| {
        probes.entry(path.clone()).or_insert(0..PLACES_MAX).next().is_some()
    });
    for ((_, name), place) in lost.take(PROBES_MAX / 2) {
        let with = |new: Value| is_as_before(replaced(stored, place, new));
        if with(INVENTED.into()) == Some(true) && with(Value::Array(Vec::new())).is_none() {
            return Some((*name).to_owned());
        }
    }
    None
}

/// The texts that are values in `root`, sorted, with their places.
fn texts(root: &Value) -> Vec<((Path<'_>, &str), Place)> {
    let mut found = Vec::new();
    for (value, path, place) in parts(root, Value::is_str) {
        found.push(((path, value.as_str().unwrap_or_default()), place));
    }
    sort_by(&mut found, |one, other| one.0.cmp(&other.0));
    found
}

fn replaced(root: &Value, place: &[usize], new: Value) -> Option<Value> {
    let mut root = root.clone();
    *part_at(&mut root, place)? = new;
    Some(root)
}
