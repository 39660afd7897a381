//! Finds a stored struct that has a value which its type ignores, and lacks a field which its type has.
//!
//! Serde refuses a field of a struct that occurs twice, and skips an unknown one. So a copy of the payload with one
//! more entry shows whether the type has read a field, also under an alias, or within `flatten` and `tag`.

use std::panic::catch_unwind;

use catga_core::Reread;
use catga_core::sorted::{VecMap, VecSet, sort_by_key};
use rmpv::Value;

use super::variant_probe::lost_variant;

/// The most copies of one payload that are decoded.
pub(super) const PROBES_MAX: usize = 256;

/// The most structs in which one name is probed, so that the values of a large map leave probes for other structs.
pub(super) const PLACES_MAX: usize = 8;

/// [`Reread::of`] for one type.
pub(crate) type Reader = fn(&[u8]) -> Result<Reread, String>;

/// Describes such a struct in `payload`, or a [lost variant](super::variant_probe), as the end of a sentence. None for
/// formats other than MessagePack and JSON.
pub(crate) fn renamed_field(reader: Reader, payload: &[u8]) -> Option<String> {
    // Whoever uses the payload reports an error or a panic.
    let (problem, name) = catch_unwind(|| problem_of(reader, payload)).ok()??;
    Some(format!(
        "{problem}; if it was renamed, add `#[serde(alias = \"{name}\")]`; otherwise declare the stored schema as \
         a past version"
    ))
}

/// A field of `payload` whose value `reader` ignores, and a field that its struct lacks, if there is one.
pub(super) fn ignored_and_missing(
    reader: Reader,
    digest: fn(&[u8]) -> u64,
    payload: &[u8],
) -> Option<(String, Option<String>)> {
    // Whoever uses the payload reports an error or a panic.
    let found = catch_unwind(|| {
        // The digest ignores the order of maps and sets.
        let differs = |it: &Reread| it.bytes != payload && digest(&it.bytes) != digest(payload);
        let Reread { bytes, omitted } = reader(payload).ok().filter(differs)?;
        let (stored, is_json) = parse(payload)?;
        let (read, _) = parse(&bytes)?;
        let mut first_ignored = None;
        match search(reader, (&stored, is_json), &read, &omitted, &mut first_ignored) {
            Some((ignored, missing)) => Some((ignored, Some(missing))),
            None => Some((first_ignored?, None)),
        }
    });
    found.ok()?
}

/// Also returns the stored name.
fn problem_of(reader: Reader, payload: &[u8]) -> Option<(String, String)> {
    let Reread { bytes, omitted } = reader(payload).ok().filter(|it| it.bytes != payload)?;
    let (stored, is_json) = parse(payload)?;
    let (read, _) = parse(&bytes)?;
    if let Some((name, missing)) = search(reader, (&stored, is_json), &read, &omitted, &mut None) {
        let problem =
            format!("has the field `{name}`, which this release ignores, and lacks `{missing}`");
        return Some((problem, name));
    }
    let name = lost_variant(reader, (&stored, is_json), &read)?;
    Some((format!("has `{name}`, which this release reads like any unknown variant"), name))
}

/// Sets `first_ignored` even if no struct lacks a field, unless the value is blank.
fn search(
    reader: Reader,
    (stored, is_json): (&Value, bool),
    read: &Value,
    omitted: &VecSet<&'static str>,
    first_ignored: &mut Option<String>,
) -> Option<(String, String)> {
    let read = structs(read);
    let mut probes = 0..PROBES_MAX;
    let mut places = VecMap::new();
    // The outer none ends the search.
    let mut error_with = |place: &[usize], added: &[&str]| {
        probes.next()?;
        Some(reader(&extended(stored, is_json, place, added)?).err())
    };
    for shapes in structs(stored).chunk_by(|one, other| one.0.0 == other.0.0) {
        let path = &shapes[0].0.0;
        let start = read.partition_point(|it| it.0.0 < *path);
        let written = &read[start..read.partition_point(|it| it.0.0 <= *path)];
        if written.is_empty() {
            continue;
        }
        let written: VecSet<_> =
            written.iter().flat_map(|it| &it.0.1).map(|(name, _)| *name).collect();
        for ((_, fields), place) in shapes {
            let mut unread: Vec<_> = fields
                .iter()
                .filter(|it| it.1 != Content::Null && !written.contains(it.0))
                .collect();
            // A blank field must not hide one that is set.
            sort_by_key(&mut unread, |it| it.1 == Content::Blank);
            for &(ignored, content) in unread {
                let has_turn =
                    places.entry((ignored, content)).or_insert(0..PLACES_MAX).next().is_some();
                if !has_turn || error_with(place, &[ignored])?.is_some() {
                    continue;
                }
                if content == Content::Set {
                    first_ignored.get_or_insert_with(|| ignored.to_owned());
                }
                let names: VecSet<_> = fields.iter().map(|(name, _)| *name).collect();
                for &name in written.iter().chain(omitted).filter(|it| !names.contains(*it)) {
                    if error_with(place, &[name, name])?.is_some()
                        && !error_with(place, &[name])?
                            .is_some_and(|it| it.contains("duplicate field"))
                    {
                        return Some((ignored.to_owned(), name.to_owned()));
                    }
                }
                break;
            }
        }
    }
    None
}

/// Also returns true for JSON.
pub(super) fn parse(mut payload: &[u8]) -> Option<(Value, bool)> {
    let json = serde_json::from_slice(payload).ok().map(|it| (it, true));
    json.or_else(|| Some((rmpv::decode::read_value(&mut payload).ok()?, false)))
}

/// What a field holds.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Content {
    Null,
    /// False or empty: what an added field has while nobody sets it.
    Blank,
    /// Also zero, since `Some(0)` is encoded like it, and a limit of zero is the opposite of no limit.
    Set,
}

impl Content {
    fn of(value: &Value) -> Self {
        let is_blank = value.as_bool() == Some(false)
            || value.as_slice().is_some_and(<[u8]>::is_empty)
            || value.as_array().is_some_and(Vec::is_empty)
            || value.as_map().is_some_and(Vec::is_empty);
        match (value.is_nil(), is_blank) {
            (true, _) => Self::Null,
            (_, true) => Self::Blank,
            _ => Self::Set,
        }
    }
}

/// The fields of a struct, by their names.
type Fields<'a> = Vec<(&'a str, Content)>;

/// The names that lead to a value. The items of a list are taken together, since a set is read in another order.
pub(super) type Path<'a> = Vec<&'a str>;

/// The indexes that lead to a value.
pub(super) type Place = Vec<usize>;

/// The different structs in `root`, sorted, each with the place of one of its kind.
fn structs(root: &Value) -> Vec<((Path<'_>, Fields<'_>), Place)> {
    let structs = parts(root, Value::is_map).into_iter().map(|(value, path, place)| {
        let entries = value.as_map().into_iter().flatten();
        let fields = entries.filter_map(|(name, it)| Some((name.as_str()?, Content::of(it))));
        ((path, fields.collect()), place)
    });
    VecMap::from_iter(structs).into_iter().collect()
}

/// The values of one kind in `root`, from the last to the first.
pub(super) fn parts(root: &Value, is_wanted: fn(&Value) -> bool) -> Vec<(&Value, Path<'_>, Place)> {
    let mut found = Vec::new();
    let mut open = vec![(root, vec![], vec![])];
    while let Some((value, path, place)) = open.pop() {
        let entries = value.as_map().into_iter().flatten().map(|(name, it)| (name.as_str(), it));
        let items = value.as_array().into_iter().flatten().map(|it| (None, it));
        for (index, (name, inner)) in entries.chain(items).enumerate() {
            if inner.is_map() || inner.is_array() || is_wanted(inner) {
                let path = [&path[..], name.as_slice()].concat();
                open.push((inner, path, [&place[..], &[index]].concat()));
            }
        }
        if is_wanted(value) {
            found.push((value, path, place));
        }
    }
    found
}

/// Encodes `root` with the `added` fields, which are null, at the end of the struct at `place`.
fn extended(root: &Value, is_json: bool, place: &[usize], added: &[&str]) -> Option<Vec<u8>> {
    let mut root = root.clone();
    let Value::Map(entries) = part_at(&mut root, place)? else { return None };
    entries.extend(added.iter().map(|name| ((*name).into(), Value::Nil)));
    encode(&root, is_json)
}

pub(super) fn part_at<'a>(root: &'a mut Value, place: &[usize]) -> Option<&'a mut Value> {
    place.iter().try_fold(root, |value, index| {
        if let Value::Map(entries) = value {
            return entries.get_mut(*index).map(|it| &mut it.1);
        }
        if let Value::Array(items) = value { items.get_mut(*index) } else { None }
    })
}

pub(super) fn encode(root: &Value, is_json: bool) -> Option<Vec<u8>> {
    if is_json {
        return serde_json::to_vec(root).ok();
    }
    let mut bytes = Vec::new();
    rmpv::encode::write_value(&mut bytes, root).ok().map(|()| bytes)
}
