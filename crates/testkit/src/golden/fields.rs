//! The fields of a payload, and whether a type reads them.
//!
//! Serde skips unknown fields silently. So each field is replaced by two values of different types. If the decoded
//! event stays the same, no type reads the field. This also works for past schemas, aliases and flattened fields.

use std::collections::BTreeSet;

use catga_vocabulary::RecordedEvent;

use super::event_type::EventType;
use crate::value::Value;

/// The path of a field, outermost name first; `None` stands for each element of a list.
pub(super) type FieldPath = Vec<Option<String>>;

/// The maximum number of fields of a sample, since each is probed.
pub(super) const FIELDS_MAX: usize = 1000;

/// The paths of all fields. A field precedes its nested fields.
pub(super) fn fields(value: &Value) -> BTreeSet<FieldPath> {
    let mut fields = BTreeSet::new();
    collect(value, &mut Vec::new(), &mut fields);
    fields
}

fn collect(value: &Value, path: &mut FieldPath, fields: &mut BTreeSet<FieldPath>) {
    let inner: Vec<_> = match value {
        Value::List(values) => values.iter().map(|value| (None, value)).collect(),
        Value::Map(entries) => entries.iter().map(|(key, value)| (name(key), value)).collect(),
        _ => return,
    };
    for (name, value) in inner {
        let is_field = name.is_some();
        path.push(name);
        if is_field {
            fields.insert(path.clone());
        }
        collect(value, path, fields);
        path.pop();
    }
}

/// The name of an entry; none if its key is an id or a number, so that the map is like a list.
fn name(key: &Value) -> Option<String> {
    match key {
        Value::Text(name) => Some(name.clone()),
        _ => None,
    }
}

/// Writes a path, such as `lines[].quantity`.
pub(super) fn describe(path: &FieldPath) -> String {
    path.iter().fold(String::new(), |text, step| match step {
        None => text + "[]",
        Some(name) if text.is_empty() => name.clone(),
        Some(name) => format!("{text}.{name}"),
    })
}

/// The fields of `event` that none of `types` reads, without their nested fields.
pub(super) fn unread(event: &RecordedEvent, types: &[EventType]) -> Vec<FieldPath> {
    let probes: Vec<_> = types.iter().filter_map(|ty| Probe::new(event, *ty)).collect();
    // Without a probe it is unknown what a type reads.
    if probes.len() != types.len() {
        return Vec::new();
    }
    let Some(first) = probes.first() else { return Vec::new() };
    let mut unread: Vec<FieldPath> = Vec::new();
    for path in fields(&first.value) {
        let is_within = unread.iter().any(|outer| path.starts_with(outer));
        if !is_within && !probes.iter().any(|probe| probe.reads(&path)) {
            unread.push(path);
        }
    }
    unread
}

/// Detects which fields of an event a type reads.
struct Probe<'a> {
    event: &'a RecordedEvent,
    ty: EventType,
    value: Value,
    /// The digest of the unchanged event as the type reads it.
    expected: u64,
    encode: fn(&Value) -> Option<Vec<u8>>,
}

impl<'a> Probe<'a> {
    /// None if the payload cannot be decoded without its type and encoded again.
    fn new(event: &'a RecordedEvent, ty: EventType) -> Option<Self> {
        let value = (ty.decode)(&event.payload).ok()?;
        let expected = ty.reread(event).ok()?;
        let probe = |encode| Self { event, ty, value: value.clone(), expected, encode };
        ty.encode.into_iter().map(probe).find(|probe| probe.is_same(&probe.value))
    }

    fn reads(&self, path: &FieldPath) -> bool {
        // A typed field cannot accept both a string and a list.
        let others = [Value::Text("\u{1}".to_owned()), Value::List(vec![Value::Nothing])];
        !others.iter().all(|other| self.is_same(&replaced(&self.value, path, other)))
    }

    /// True if the type reads the same event from `value`.
    fn is_same(&self, value: &Value) -> bool {
        let Some(payload) = (self.encode)(value) else { return false };
        let event = RecordedEvent { payload: payload.into(), ..self.event.clone() };
        self.ty.reread(&event) == Ok(self.expected)
    }
}

/// The value with `other` in place of the field at `path`.
fn replaced(value: &Value, path: &[Option<String>], other: &Value) -> Value {
    let Some((step, rest)) = path.split_first() else { return other.clone() };
    match value {
        Value::List(values) if step.is_none() => {
            Value::List(values.iter().map(|value| replaced(value, rest, other)).collect())
        }
        Value::Map(entries) => {
            let entry = |(key, value): &(Value, Value)| {
                let is_step = name(key) == *step;
                (key.clone(), if is_step { replaced(value, rest, other) } else { value.clone() })
            };
            Value::Map(entries.iter().map(entry).collect())
        }
        _ => value.clone(),
    }
}
