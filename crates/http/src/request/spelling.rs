//! Finds a name that differs from a field only in case and separators, and that serde ignores.
//!
//! A schema lacks aliases, and serde does not always report what it skips. But it refuses a field that is given
//! twice, so a name is ignored if the message can be read with two of it.

#[cfg(test)]
mod fuzz;

use std::collections::{BTreeMap, BTreeSet};

use serde_json::value::RawValue;

use crate::base::invalid::Invalid;
use crate::base::json_text;

/// The deepest nesting that is searched, and the most names that are tried, since each reads the body again.
const READS_MAX: usize = 8;

/// True if the names are equal apart from case and separators.
pub(crate) fn is_alike(one: &str, other: &str) -> bool {
    letters(one).eq(letters(other))
}

fn letters(name: &str) -> impl Iterator<Item = char> {
    name.chars().filter(|letter| !"_-. ".contains(*letter)).flat_map(char::to_lowercase)
}

/// Finds an ignored name in an object that lacks the field of that name. `fields` has those of all depths.
pub(super) fn misspelt_in_json(
    json: &str,
    fields: &BTreeSet<String>,
    is_readable: &dyn Fn(&str) -> bool,
) -> Option<Invalid> {
    // Nearly every body has only fields, and is spared the parsing.
    if json_text::names(json).all(|name| fields.contains(name)) {
        return None;
    }
    let mut parts = vec![(json.trim_start(), 0)];
    let mut tries = 0..READS_MAX;
    while let Some((part, depth)) = parts.pop() {
        let (items, object): (Vec<&RawValue>, BTreeMap<String, &RawValue>) = match part
            .chars()
            .next()
        {
            Some('[') if depth < READS_MAX => (serde_json::from_str(part).ok()?, BTreeMap::new()),
            Some('{') if depth < READS_MAX => (Vec::new(), serde_json::from_str(part).ok()?),
            _ => continue,
        };
        for (name, value) in object.iter().filter(|(name, _)| !fields.contains(*name)) {
            let field = fields.iter().find(|field| is_alike(field, name));
            let Some(field) = field.filter(|field| !object.contains_key(*field)) else { continue };
            let (head, tail) = json.split_at(part.as_ptr().addr() - json.as_ptr().addr() + 1);
            let is_ignored = |name: &str| {
                let entry = format!("{}:{value},", serde_json::Value::from(name));
                is_readable(&[head, &entry, &entry, tail].concat())
            };
            tries.next()?;
            if is_ignored(name) && !is_ignored(field) {
                return Some(Invalid::misspelt(name, field));
            }
        }
        parts.extend(
            items.into_iter().chain(object.into_values()).map(|part| (part.get(), depth + 1)),
        );
    }
    None
}
