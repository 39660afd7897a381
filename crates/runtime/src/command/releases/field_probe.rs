//! Finds a stored struct that has a value which its type ignores, and lacks a field which its type has.
//!
//! Serde refuses a field of a struct that occurs twice, and skips an unknown one. So a copy of the payload with one
//! more entry shows whether the type has read a field, also under an alias, or within `flatten` and `tag`.

use std::collections::{BTreeMap, BTreeSet};
use std::panic::catch_unwind;

use catga_core::Reread;
use rmpv::Value;

/// [`Reread::of`] for one type.
pub(crate) type Reader = fn(&[u8]) -> Result<Reread, String>;

/// Describes such a struct in `payload`, as the end of a sentence. None for formats other than MessagePack and JSON.
pub(crate) fn renamed_field(reader: Reader, payload: &[u8]) -> Option<String> {
    // Whoever uses the payload reports an error or a panic.
    let (ignored, missing) = catch_unwind(|| search(reader, payload)).ok()??;
    Some(format!(
        "has the field `{ignored}`, which this release ignores, and lacks `{missing}`; if it was renamed, add \
         `#[serde(alias = \"{ignored}\")]`; otherwise declare the stored schema as a past version"
    ))
}

fn search(reader: Reader, payload: &[u8]) -> Option<(String, String)> {
    let Reread { bytes, omitted } = reader(payload).ok().filter(|it| it.bytes != payload)?;
    let ((stored, is_json), (read, _)) = (parse(payload)?, parse(&bytes)?);
    let read = structs(&read);
    structs(&stored).iter().find_map(|(path, shapes)| {
        let written = read.get(path)?.keys().flatten().map(|(name, _)| *name);
        let written: BTreeSet<_> = written.collect();
        shapes.iter().find_map(|(fields, place)| {
            let error_with =
                |added: &[&str]| reader(&extended(&stored, is_json, place, added)?).err();
            let (ignored, _) = fields.iter().find(|(name, has_value)| {
                *has_value && !written.contains(name) && error_with(&[name]).is_none()
            })?;
            let missing = written.iter().chain(&omitted).find(|name| {
                fields.iter().all(|(it, _)| it != *name)
                    && error_with(&[name, name]).is_some()
                    && !error_with(&[name]).is_some_and(|it| it.contains("duplicate field"))
            })?;
            Some(((*ignored).to_owned(), (*missing).to_owned()))
        })
    })
}

/// Also returns true for JSON.
fn parse(mut payload: &[u8]) -> Option<(Value, bool)> {
    let json = serde_json::from_slice(payload).ok().map(|it| (it, true));
    json.or_else(|| Some((rmpv::decode::read_value(&mut payload).ok()?, false)))
}

/// The names of the fields of a struct, each with true unless its value is null.
type Fields<'a> = Vec<(&'a str, bool)>;

/// By the names that lead to them, the different structs in `root`, each with the indexes that lead to one of its kind.
/// The items of a list are taken together, since a set is read in another order.
fn structs(root: &Value) -> BTreeMap<Vec<&str>, BTreeMap<Fields<'_>, Vec<usize>>> {
    let (mut found, mut open) =
        (BTreeMap::<_, BTreeMap<_, _>>::new(), vec![(root, vec![], vec![])]);
    while let Some((value, path, place)) = open.pop() {
        let entries = value.as_map().into_iter().flatten().map(|(name, it)| (name.as_str(), it));
        let items = value.as_array().into_iter().flatten().map(|it| (None, it));
        for (index, (name, inner)) in entries.clone().chain(items).enumerate() {
            if inner.is_map() || inner.is_array() {
                open.push((
                    inner,
                    [&path[..], name.as_slice()].concat(),
                    [&place[..], &[index]].concat(),
                ));
            }
        }
        if value.is_map() {
            let fields = entries.filter_map(|(name, it)| Some((name?, !it.is_nil())));
            found.entry(path).or_default().insert(fields.collect(), place);
        }
    }
    found
}

/// Encodes `root` with the `added` fields, which are null, at the end of the struct at `place`.
fn extended(root: &Value, is_json: bool, place: &[usize], added: &[&str]) -> Option<Vec<u8>> {
    let mut root = root.clone();
    let target = place.iter().try_fold(&mut root, |value, index| {
        if let Value::Map(entries) = value {
            return entries.get_mut(*index).map(|it| &mut it.1);
        }
        if let Value::Array(items) = value { items.get_mut(*index) } else { None }
    });
    let Value::Map(entries) = target? else { return None };
    entries.extend(added.iter().map(|name| ((*name).into(), Value::Nil)));
    if is_json {
        return serde_json::to_vec(&root).ok();
    }
    let mut bytes = Vec::new();
    rmpv::encode::write_value(&mut bytes, &root).ok().map(|()| bytes)
}
