//! Finds the payloads that a former release may have recorded for a command to which this release has added a field.
//!
//! Suppose that a client loses the answer to `{"bike": 7}`, and repeats the request after a release has added
//! `note: Option<String>`. The retry is now encoded as `{"bike": 7, "note": null}`, and so has other hashes than the
//! recorded command. The journal has only those hashes. So this file leaves out each combination of the fields that
//! have their defaults, and the retry is compared in each of these forms.

use bytes::Bytes;
use rmpv::Value;

/// A larger payload is compared only as it is, since each form costs an encoding.
const PAYLOAD_BYTES_MAX: usize = 64 << 10;

/// At most this many fields are left out, which gives 63 forms.
const FIELDS_MAX: usize = 6;

/// At most this many names are tried. The keys of a program's map look like fields, and may be thousands.
const NAMES_MAX: usize = 64;

/// What is needed of a command's type and format.
pub(super) struct Codec<'a> {
    pub(super) decode: fn(&[u8]) -> Option<Value>,
    pub(super) encode: fn(&Value) -> Option<Bytes>,
    /// True if this release reads the payload as the command that is being compared.
    pub(super) is_same_command: &'a dyn Fn(&[u8]) -> bool,
}

/// The payloads that lack some fields of `payload`, and still mean the same command.
pub(super) fn former_payloads(payload: &[u8], codec: &Codec<'_>) -> Vec<Bytes> {
    if payload.len() > PAYLOAD_BYTES_MAX {
        return Vec::new();
    }
    let Some(value) = (codec.decode)(payload) else { return Vec::new() };
    let without = |names: &[&Value]| {
        let mut value = value.clone();
        remove_fields(&mut value, names);
        // That fails for a required field, and for one whose value is not its default.
        (codec.encode)(&value).filter(|former| (codec.is_same_command)(former))
    };

    let mut names = Vec::new();
    find_fields(&value, &mut names);
    names.retain(|name| without(&[name]).is_some());
    names.truncate(FIELDS_MAX);

    let mut combinations: Vec<Vec<&Value>> = vec![Vec::new()];
    for name in names {
        for index in 0..combinations.len() {
            combinations.push([combinations[index].as_slice(), &[name]].concat());
        }
    }
    combinations[1..].iter().filter_map(|names| without(names)).collect()
}

/// Adds the names of the fields within `value`. The last come first, since a new field is usually appended.
fn find_fields<'v>(value: &'v Value, names: &mut Vec<&'v Value>) {
    match value {
        Value::Array(items) => items.iter().for_each(|item| find_fields(item, names)),
        Value::Map(fields) => {
            for (name, field) in fields.iter().rev() {
                if names.len() < NAMES_MAX && !names.contains(&name) {
                    names.push(name);
                }
                find_fields(field, names);
            }
        }
        _ => {}
    }
}

fn remove_fields(value: &mut Value, names: &[&Value]) {
    match value {
        Value::Array(items) => items.iter_mut().for_each(|item| remove_fields(item, names)),
        Value::Map(fields) => {
            fields.retain(|(name, _field)| !names.contains(&name));
            fields.iter_mut().for_each(|(_name, field)| remove_fields(field, names));
        }
        _ => {}
    }
}
