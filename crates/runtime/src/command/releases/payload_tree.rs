//! Parses a JSON or MessagePack payload into a tree of untyped values, and encodes edited copies of it.
//!
//! [`field_probe`](super::field_probe) and [`variant_probe`](super::variant_probe) let a type decode such copies, to
//! learn which parts of the payload the type really reads.

use rmpv::Value;

/// The names of the fields that lead to a value, such as `["lines", "price"]`.
///
/// A path has no list indexes, so all items of a list have the same path. Indexes could not be compared between two
/// payloads, since a set may be encoded again in another order.
pub(super) type Path<'a> = Vec<&'a str>;

/// The indexes of the map entries and list items that lead to a value. Unlike a [`Path`], it identifies one value.
pub(super) type Location = Vec<usize>;

/// A parsed payload.
pub(super) struct PayloadTree {
    root: Value,
    /// True for JSON, false for MessagePack. Copies are encoded in the same format.
    is_json: bool,
}

/// A value within a payload, and where it is.
pub(super) struct Part<'a> {
    pub(super) value: &'a Value,
    pub(super) path: Path<'a>,
    pub(super) location: Location,
}

impl PayloadTree {
    /// `None` if `payload` is neither JSON nor MessagePack.
    pub(super) fn parse(mut payload: &[u8]) -> Option<Self> {
        // JSON is tried first, since MessagePack would accept a JSON payload too: it would read the first byte as a
        // number.
        if let Ok(root) = serde_json::from_slice(payload) {
            return Some(Self { root, is_json: true });
        }
        let root = rmpv::decode::read_value(&mut payload).ok()?;
        Some(Self { root, is_json: false })
    }

    /// The values at any depth that `is_wanted` accepts, from the last to the first.
    pub(super) fn parts(&self, is_wanted: fn(&Value) -> bool) -> Vec<Part<'_>> {
        let mut found = Vec::new();
        let mut unvisited = vec![Part { value: &self.root, path: vec![], location: vec![] }];
        while let Some(part) = unvisited.pop() {
            // A value is a map, a list or neither, so at most one of these two has elements.
            let entries = part.value.as_map().into_iter().flatten();
            let items = part.value.as_array().into_iter().flatten();
            let named = entries.map(|(key, value)| (key.as_str(), value));
            let children = named.chain(items.map(|item| (None, item)));

            for (index, (name, value)) in children.enumerate() {
                if value.is_map() || value.is_array() || is_wanted(value) {
                    let path = [&part.path[..], name.as_slice()].concat();
                    let location = [&part.location[..], &[index]].concat();
                    unvisited.push(Part { value, path, location });
                }
            }
            if is_wanted(part.value) {
                found.push(part);
            }
        }
        found
    }

    /// Encodes a copy in which the struct at `location` ends with the `added` fields. Their values are null.
    pub(super) fn with_fields(&self, location: &[usize], added: &[&str]) -> Option<Vec<u8>> {
        let mut root = self.root.clone();
        let Value::Map(entries) = value_at(&mut root, location)? else { return None };
        entries.extend(added.iter().map(|name| ((*name).into(), Value::Nil)));
        self.encode(&root)
    }

    /// Encodes a copy in which `replacement` is the value at `location`.
    pub(super) fn with_value(&self, location: &[usize], replacement: Value) -> Option<Vec<u8>> {
        let mut root = self.root.clone();
        *value_at(&mut root, location)? = replacement;
        self.encode(&root)
    }

    /// Encodes `copy` in the format of this payload.
    fn encode(&self, copy: &Value) -> Option<Vec<u8>> {
        if self.is_json {
            return serde_json::to_vec(copy).ok();
        }
        let mut bytes = Vec::new();
        rmpv::encode::write_value(&mut bytes, copy).ok()?;
        Some(bytes)
    }
}

fn value_at<'a>(root: &'a mut Value, location: &[usize]) -> Option<&'a mut Value> {
    location.iter().try_fold(root, |parent, index| match parent {
        Value::Map(entries) => entries.get_mut(*index).map(|(_, value)| value),
        Value::Array(items) => items.get_mut(*index),
        _ => None,
    })
}
