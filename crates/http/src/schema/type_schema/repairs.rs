//! Corrects one schema where `ToSchema` and serde disagree. None of these functions descends into its parts.

use serde_json::{Value, json};

use super::Usage;
use super::probe::Form;
use crate::schema::json::{
    alternatives, has_type, list, list_mut, object, properties, remove, types,
};

const ANNOTATIONS: [&str; 5] = ["description", "title", "default", "readOnly", "writeOnly"];

/// Adds what the server refuses: integers beyond their type, tuples of another length, and unknown fields of a body.
pub(super) fn add_bounds(schema: &mut Value, form: Form, usage: Usage) {
    let bounds = match form {
        Form::Integer { bits, is_signed } if has_type(schema, "integer") => {
            if bits == 128 {
                remove(schema, "format");
            }
            // The format bounds the others. Generators for Java fail on a maximum beyond 63 bits.
            match (bits, is_signed) {
                (..=16, true) => {
                    object! { "minimum": -(1 << (bits - 1)), "maximum": (1 << (bits - 1)) - 1 }
                }
                (32, true) if schema["format"] != "int32" => object! { "maximum": i32::MAX },
                (..=32, false) => object! { "minimum": 0, "maximum": (1_u64 << bits) - 1 },
                (_, false) => object! { "minimum": 0 },
                (_, true) => return,
            }
        }
        Form::Char if has_type(schema, "string") => object! { "minLength": 1, "maxLength": 1 },
        Form::Tuple(count) if has_type(schema, "array") => {
            object! { "minItems": count, "maxItems": count }
        }
        // The only field is the variant.
        Form::Enum(_) if properties(schema).count() == 1 => {
            object! { "additionalProperties": false }
        }
        Form::Struct(_) if usage == Usage::Body && has_type(schema, "object") => {
            // `value_type = Object` lists no fields.
            if properties(schema).next().is_none() && form != Form::Struct(&[]) {
                return;
            }
            object! { "additionalProperties": false }
        }
        _ => return,
    };
    for (keyword, bound) in bounds.as_object().into_iter().flatten() {
        if schema[keyword].is_null() {
            schema[keyword] = bound.clone();
        }
    }
}

/// Applies `#[serde(rename_all_fields)]`.
pub(super) fn rename_fields(schema: &mut Value, form: Form) {
    let Form::Struct(names) = form else { return };
    let renamed = |name: &str| serde_name(name, names).unwrap_or(name).to_owned();
    if let Some(fields) = schema.get_mut("properties").and_then(Value::as_object_mut) {
        for (name, field) in std::mem::take(fields) {
            fields.insert(renamed(&name), field);
        }
    }
    for name in list_mut(schema, "required") {
        *name = json!(name.as_str().map(renamed));
    }
}

/// The one of `names` that is `name`, perhaps in another case.
pub(super) fn serde_name<'n>(name: &str, names: &[&'n str]) -> Option<&'n str> {
    let plain = |name: &str| name.replace(['_', '-'], "").to_lowercase();
    let same = names.iter().find(|known| **known == name);
    same.or_else(|| names.iter().find(|known| plain(known) == plain(name))).copied()
}

pub(super) fn allow_null(schema: &mut Value) {
    let is_any =
        schema.as_object().is_none_or(|all| all.keys().all(|keyword| is_annotation(keyword)));
    if is_any
        || alternatives(schema).iter().chain([&*schema]).any(|variant| has_type(variant, "null"))
    {
        return;
    }
    match schema["type"].as_str() {
        Some(name) if schema["enum"].is_null() => schema["type"] = json!([name, "null"]),
        _ => *schema = object! { "oneOf": [schema.take(), object! { "type": "null" }] },
    }
}

/// Copies the description and the like to `schema`.
pub(super) fn annotate(schema: &mut Value, from: Value) {
    let Value::Object(from) = from else { return };
    for (keyword, value) in from.into_iter().filter(|(_, value)| !value.is_null()) {
        schema[keyword] = value;
    }
}

/// Makes the corrections that do not depend on the type.
pub(super) fn correct(schema: &mut Value) {
    let count = list(schema, "prefixItems").len();
    if count > 0 && schema["items"] == false {
        schema["minItems"] = json!(count);
    }
    lift_annotations(schema);
    correct_flattened(schema);
}

/// The description of a field with `inline` comes as a second schema, which demands an object.
fn lift_annotations(schema: &mut Value) {
    let [_, Value::Object(second)] = list(schema, "allOf") else { return };
    if second.len() > 1 && second.keys().all(|keyword| keyword == "type" || is_annotation(keyword))
    {
        let mut annotations = schema["allOf"][1].take();
        remove(&mut annotations, "type");
        *schema = schema["allOf"][0].take();
        annotate(schema, annotations);
    }
}

fn correct_flattened(schema: &mut Value) {
    let mut others = None;
    for part in list_mut(schema, "allOf") {
        // A flattened `None` has no fields, and is not `null`.
        if let Some(at) = list(part, "oneOf").iter().position(|variant| types(variant).eq(["null"]))
        {
            part["oneOf"][at] = object! { "type": "object" };
            part["anyOf"] = remove(part, "oneOf").unwrap_or_default();
        }
        // A flattened map has only the fields that no other part has.
        if part["additionalProperties"].is_object() {
            others = remove(part, "additionalProperties");
        }
    }
    if let Some(others) = others {
        schema["unevaluatedProperties"] = others;
    }
}

fn is_annotation(keyword: &str) -> bool {
    ANNOTATIONS.contains(&keyword)
}
