//! Reads and changes JSON schemas.

use serde::Serialize;
use serde_json::{Map, Value, json};
use utoipa::openapi::RefOr;
use utoipa::openapi::schema::Schema;

/// Schemas by their names.
pub(crate) type Schemas = Vec<(String, RefOr<Schema>)>;

/// The beginning of a reference to a named schema.
pub(crate) const NAMED: &str = "#/components/schemas/";

/// The keywords whose schemas describe the same value as their parent.
pub(crate) const COMPOSITIONS: [&str; 3] = ["oneOf", "anyOf", "allOf"];

/// As `json!` for an object whose values are expressions. It takes a fraction of the code.
macro_rules! object {
    ($($key:tt: $value:expr),* $(,)?) => {
        $crate::schema::json::object_of(&[$(($key, &$value)),*])
    };
}
pub(crate) use object;

/// A value in an [`object`].
pub(crate) trait ToValue {
    fn to_value(&self) -> Value;
}

impl<T: Serialize> ToValue for T {
    fn to_value(&self) -> Value {
        json!(self)
    }
}

#[inline(never)]
pub(crate) fn object_of(fields: &[(&str, &dyn ToValue)]) -> Value {
    let mut object = Map::new();
    for &(key, value) in fields {
        object.insert(key.to_owned(), value.to_value());
    }
    Value::Object(object)
}

/// The name that a schema refers to.
pub(crate) fn name_in(schema: &Value) -> Option<&str> {
    schema["$ref"].as_str()?.strip_prefix(NAMED)
}

/// The schema as JSON. The formats of its integers fit their values.
pub(crate) fn to_json(schema: &RefOr<Schema>) -> Value {
    let mut schema = json!(schema);
    visit(&mut schema, &mut widen);
    schema
}

/// Calls `change` with each schema within `schema`, and then with that itself. It follows no references.
pub(crate) fn visit(schema: &mut Value, change: &mut dyn FnMut(&mut Value)) {
    let Some(keywords) = schema.as_object_mut() else { return };
    for (keyword, value) in keywords {
        match (keyword.as_str(), value) {
            ("properties", Value::Object(all)) => {
                all.values_mut().for_each(|part| visit(part, change))
            }
            ("oneOf" | "anyOf" | "allOf" | "prefixItems", Value::Array(all)) => {
                all.iter_mut().for_each(|part| visit(part, change));
            }
            (
                "items"
                | "additionalProperties"
                | "unevaluatedProperties"
                | "propertyNames"
                | "contentSchema",
                one,
            ) => visit(one, change),
            _ => {}
        }
    }
    change(schema);
}

/// The items of the list under `keyword`; none if there is no such list.
pub(crate) fn list<'s>(schema: &'s Value, keyword: &str) -> &'s [Value] {
    schema[keyword].as_array().map_or(&[], Vec::as_slice)
}

pub(crate) fn list_mut<'s>(schema: &'s mut Value, keyword: &str) -> &'s mut [Value] {
    schema.get_mut(keyword).and_then(Value::as_array_mut).map_or(&mut [], Vec::as_mut_slice)
}

pub(crate) fn properties(schema: &Value) -> impl Iterator<Item = (&String, &Value)> {
    schema["properties"].as_object().into_iter().flatten()
}

/// The schemas of `oneOf` or `anyOf`.
pub(crate) fn alternatives(schema: &Value) -> &[Value] {
    list(schema, if schema["oneOf"].is_array() { "oneOf" } else { "anyOf" })
}

/// The names under `type`.
pub(crate) fn types(schema: &Value) -> impl Iterator<Item = &str> {
    list(schema, "type").iter().chain([&schema["type"]]).filter_map(Value::as_str)
}

pub(crate) fn has_type(schema: &Value, name: &str) -> bool {
    types(schema).any(|kind| kind == name)
}

pub(crate) fn remove(schema: &mut Value, keyword: &str) -> Option<Value> {
    schema.as_object_mut()?.remove(keyword)
}

/// True for the schema that `ToSchema` derives for an `Option` of a named type.
pub(crate) fn is_option(schema: &Value) -> bool {
    matches!(list(schema, "oneOf"), [one, other] if one["type"] == "null" || other["type"] == "null")
}

/// Sets the format `int64` for an integer that may not fit in 32 bits. `ToSchema` derives `int32` for a
/// `u32` and no format for a `usize`, and client generators use 32 bits for both. They do so for `uint64`
/// too (`ModelUtils.isLongSchema` of openapi-generator), so a `u64` stays `int64`, up to 2^63 - 1.
fn widen(schema: &mut Value) {
    let is_bounded =
        schema["maximum"].as_f64().is_some_and(|maximum| maximum <= f64::from(i32::MAX));
    // `ToSchema` sets a minimum for unsigned types.
    let is_unsigned = schema["minimum"].as_f64().is_some_and(|minimum| minimum >= 0.0);
    let is_wide = schema["format"].is_null() || schema["format"] == "int32" && is_unsigned;
    if has_type(schema, "integer") && is_wide && !is_bounded {
        schema["format"] = json!("int64");
    }
}

#[cfg(test)]
mod tests {
    use utoipa::{PartialSchema, ToSchema};

    use super::*;

    #[derive(ToSchema)]
    #[expect(dead_code, reason = "only its schema is read")]
    struct Numbers {
        small: u32,
        #[schema(minimum = 1)]
        counted: u32,
        large: u64,
        length: usize,
        signed: i64,
        word: isize,
        short: i32,
        percent: Option<u32>,
        #[schema(maximum = 100)]
        bounded: u32,
        several: Vec<u32>,
        by_name: std::collections::BTreeMap<String, u32>,
    }

    #[test]
    fn an_integer_that_may_need_more_than_32_bits_is_described_as_int64() {
        let numbers = to_json(&Numbers::schema());
        let of = |field: &str| -> Value { numbers["properties"][field].clone() };
        let unsigned = json!({"type": "integer", "format": "int64", "minimum": 0});
        for field in ["small", "large", "length"] {
            assert_eq!(of(field), unsigned, "{field}");
        }
        let i64 = json!({"type": "integer", "format": "int64"});
        assert_eq!((of("signed"), of("word")), (i64.clone(), i64));
        assert_eq!(of("counted"), json!({"type": "integer", "format": "int64", "minimum": 1}));
        assert_eq!(of("short"), json!({"type": "integer", "format": "int32"}));
        assert_eq!(
            (&of("percent")["format"], &of("bounded")["format"]),
            (&json!("int64"), &json!("int32"))
        );
        assert_eq!(of("several")["items"], unsigned);
        assert_eq!(of("by_name")["additionalProperties"], unsigned);
        assert_eq!(to_json(&u32::schema()), unsigned);
    }
}
