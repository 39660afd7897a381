//! Tells which of several schemas of one name describes the value at a place.

use serde_json::Value;

use super::probe::{Form, Probe, Step, with};
use crate::schema::json::{alternatives, has_type, list, properties, types};

/// The number of parts in which `schema` agrees with the type at `path`; none if it contradicts that type.
pub(super) fn fit(schema: &Value, probe: Probe, path: &[Step]) -> Option<usize> {
    let Some(form) = probe.at(path).map(|seen| seen.form) else { return Some(0) };
    if schema["type"] == "null" || form == Form::Unknown {
        return Some(0);
    }
    if types(schema).next().is_none() {
        let parts = alternatives(schema).iter().chain(list(schema, "allOf"));
        return parts.map(|part| fit(part, probe, path)).sum();
    }
    let is_among = |name: &str| match form {
        Form::Struct(names) | Form::Enum(names) => names.contains(&name),
        _ => true,
    };
    let has_form = match form {
        Form::Enum(_) => has_type(schema, "object") || schema["enum"].is_array(),
        _ => form.json_type().is_none_or(|name| has_type(schema, name)),
    };
    let texts = list(schema, "enum");
    if !has_form || !texts.iter().filter_map(Value::as_str).all(is_among) {
        return None;
    }
    let mut parts = 1 + if let Form::Enum(_) = form { texts.len() } else { 0 };
    for (name, part) in properties(schema) {
        if !is_among(name) {
            return None;
        }
        parts += 1 + fit(part, probe, &with(path, field_step(form, name)))?;
    }
    for (keyword, step) in [("items", Step::Item(0)), ("additionalProperties", Step::MapValue)] {
        if schema[keyword].is_object() {
            parts += fit(&schema[keyword], probe, &with(path, step))?;
        }
    }
    if let Form::Integer { bits, is_signed } = form {
        let is_wide = bits > 32 || !is_signed;
        parts += usize::from((schema["format"] == "int64") == is_wide);
        parts += usize::from(schema["minimum"].is_null() == is_signed);
    }
    Some(parts)
}

/// The step to the property `name` of a value of this form.
pub(super) fn field_step(form: Form, name: &str) -> Step {
    match form {
        Form::Enum(_) => Step::Variant(name.to_owned()),
        _ => Step::Field(name.to_owned()),
    }
}
