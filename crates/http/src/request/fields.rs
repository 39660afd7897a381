use std::collections::{BTreeMap, BTreeSet};

use catga_host::without_mark;
use serde_json::Value;

use crate::request::spelling::is_alike;
use crate::schema::json::{alternatives, list, object, properties, types};
use crate::schema::type_schema::TypeSchema;

/// The deepest nesting of schemas that is followed.
const DEPTH: usize = 8;

/// The fields of a message by its schema, those of flattened structs included.
#[derive(Default)]
pub(crate) struct Fields {
    pub(crate) by_name: BTreeMap<String, Field>,
    /// The required fields, in order.
    pub(crate) required: Vec<String>,
    /// True if the message is always an object.
    pub(crate) is_object: bool,
    /// The shape of unknown fields, if the message accepts any.
    others: Option<Shape>,
    /// True if it has flattened structs: serde then does not report unknown fields.
    pub(crate) has_flattened: bool,
    /// The names of the fields at any depth; empty if each unknown field is an error anyway.
    pub(crate) spellings: BTreeSet<String>,
    /// The paths of the fields that the command drops on purpose, such as `lines.note`.
    pub(crate) retired: &'static [&'static str],
}

pub(crate) struct Field {
    pub(crate) schema: Value,
    pub(crate) shape: Shape,
}

/// The types that a parameter's text may be parsed as. serde gives no type hints within a flattened struct.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Shape {
    pub(crate) text: bool,
    pub(crate) boolean: bool,
    pub(crate) integer: bool,
    pub(crate) number: bool,
    /// True for an `Option`.
    pub(crate) null: bool,
    /// An object, as JSON.
    pub(crate) object: bool,
    /// The items of a list.
    pub(crate) items: Option<Box<Shape>>,
}

/// The shape of a field that the schema does not have.
pub(crate) const UNKNOWN: &Shape = &Shape {
    text: false,
    boolean: false,
    integer: false,
    number: false,
    null: false,
    object: false,
    items: None,
};

impl Fields {
    /// The fields of a message; none if it is not an object.
    pub(crate) fn of(message: &TypeSchema) -> Self {
        let mut fields = Self::default();
        fields.required = fields.add(&message.root, message, DEPTH);
        fields.is_object = is_object(&message.root, message, DEPTH);
        if message.has_open_struct() {
            fields.spellings = message.field_names(&[]);
        }
        fields
    }

    /// True if `body` may have a retired field.
    pub(crate) fn has_retired(&self, body: &[u8]) -> bool {
        if self.retired.is_empty() || body.is_empty() {
            return false;
        }
        let Ok(json) = serde_json::from_slice(without_mark(body)) else { return true };
        self.retired.iter().any(|path| has_path(&json, path))
    }

    /// The field `name`, perhaps in another spelling, or a list with `[]`.
    pub(crate) fn meant_by(&self, name: &str) -> Option<&String> {
        let plain = name.strip_suffix("[]").unwrap_or(name);
        let alike = || self.by_name.iter().find(|(field, _)| is_alike(field, plain));
        let exact =
            [name, plain].into_iter().find_map(|spelling| self.by_name.get_key_value(spelling));
        let (meant, field) = exact.or_else(alike)?;
        (plain == name || meant == name || field.shape.items.is_some()).then_some(meant)
    }

    pub(crate) fn shape(&self, name: &str) -> &Shape {
        let known = self.by_name.get(name).map(|field| &field.shape);
        known.or(self.others.as_ref()).unwrap_or(UNKNOWN)
    }

    /// True if `name` is a field, or may be one.
    pub(crate) fn takes(&self, name: &str) -> bool {
        self.others.is_some() || self.by_name.contains_key(name)
    }

    /// True if `name` is a field that has one value.
    pub(crate) fn is_single(&self, name: &str) -> bool {
        self.by_name.get(name).is_some_and(|field| field.shape.items.is_none())
    }

    /// Maps the parameter `tag[]` to the list field `tag`. Some clients use this notation.
    pub(crate) fn list_name(&self, name: &str) -> Option<&str> {
        let (list, field) = self.by_name.get_key_value(name.strip_suffix("[]")?)?;
        field.shape.items.is_some().then_some(list)
    }

    /// True if it is an object without unknown fields.
    pub(crate) fn is_closed(&self) -> bool {
        self.is_object && self.others.is_none()
    }

    /// True if an empty value means that the field is absent: it is an `Option`, or a number or a flag with a default.
    pub(crate) fn may_be_blank(&self, name: &str) -> bool {
        let shape = self.shape(name);
        let is_number_or_flag = !shape.text && (shape.integer || shape.number || shape.boolean);
        shape.null || (is_number_or_flag && !self.required.iter().any(|required| required == name))
    }

    /// The required lists: an empty one has no parameter in a query string.
    pub(crate) fn required_lists(&self) -> impl Iterator<Item = &str> {
        let required = self.required.iter().map(String::as_str);
        required.filter(|name| self.shape(name).is_list())
    }

    /// Adds the fields of a struct, and returns the required ones: those that each of its alternatives requires.
    fn add(&mut self, schema: &Value, of: &TypeSchema, depth: usize) -> Vec<String> {
        let Some(depth) = depth.checked_sub(1) else {
            self.others.get_or_insert_default();
            return Vec::new();
        };
        let schema = of.resolved(schema);
        for (name, schema) in properties(schema) {
            let new = || Field { schema: schema.clone(), shape: Shape::of(schema, of) };
            self.by_name.entry(name.clone()).or_insert_with(new).allow(schema);
        }
        let parts = list(schema, "allOf");
        let variants = alternatives(schema);
        let is_composed = !parts.is_empty() || !variants.is_empty();
        self.has_flattened |= is_composed;
        let others = [&schema["additionalProperties"], &schema["unevaluatedProperties"]];
        let is_any = schema["type"].is_null() && !is_composed && !is_unit(schema);
        if let Some(others) = others.iter().find(|schema| schema.is_object()) {
            self.others = Some(Shape::of(others, of));
        } else if is_any || *others[0] == true {
            self.others.get_or_insert_default();
        }
        let own = list(schema, "required").iter().filter_map(Value::as_str);
        let mut required: Vec<_> = own.map(ToOwned::to_owned).collect();
        required.extend(parts.iter().flat_map(|part| self.add(part, of, depth)));
        let shared = variants
            .iter()
            .map(|variant| self.add(variant, of, depth))
            .reduce(|shared, next| shared.into_iter().filter(|name| next.contains(name)).collect());
        required.extend(shared.unwrap_or_default());
        required
    }
}

impl Field {
    /// Allows the values that the field has in another variant, such as its tag.
    fn allow(&mut self, other: &Value) {
        if self.schema == *other || list(&self.schema, "anyOf").contains(other) {
            return;
        }
        match self.schema.get_mut("anyOf").and_then(Value::as_array_mut) {
            Some(known) => known.push(other.clone()),
            None => self.schema = object! { "anyOf": [&self.schema, other] },
        }
    }
}

/// True if `json` has a field at a `path` such as `lines.note`, which names no items of lists.
fn has_path(json: &Value, path: &str) -> bool {
    if let Value::Array(items) = json {
        return items.iter().any(|item| has_path(item, path));
    }
    match path.split_once('.') {
        Some((name, rest)) => json.get(name).is_some_and(|field| has_path(field, rest)),
        None => json.get(path).is_some(),
    }
}

impl Shape {
    fn of(schema: &Value, of: &TypeSchema) -> Self {
        let mut shape = Self::default();
        shape.add(schema, of, DEPTH);
        shape
    }

    /// True if the value can only be a list.
    pub(crate) fn is_list(&self) -> bool {
        self.items.is_some()
            && !(self.text || self.boolean || self.integer || self.number || self.object)
    }

    /// True if it may contain an object or a list of lists: `form` style of OpenAPI cannot express those.
    pub(crate) fn is_json(&self) -> bool {
        self.object
            || self.items.as_ref().is_some_and(|items| items.object || items.items.is_some())
    }

    fn add(&mut self, schema: &Value, of: &TypeSchema, depth: usize) {
        let Some(depth) = depth.checked_sub(1) else { return };
        let schema = of.resolved(schema);
        for name in types(schema) {
            match name {
                "string" => self.text = true,
                "boolean" => self.boolean = true,
                "integer" => self.integer = true,
                "number" => self.number = true,
                "null" => self.null = true,
                "object" => self.object = true,
                "array" => {
                    let items = self.items.get_or_insert_default();
                    for item in list(schema, "prefixItems").iter().chain([&schema["items"]]) {
                        items.add(item, of, depth);
                    }
                    // Clients send a tuple struct with fields of several types as JSON.
                    items.object |= schema["items"].is_null() && schema["prefixItems"].is_array();
                }
                _ => {}
            }
        }
        for part in alternatives(schema).iter().chain(list(schema, "allOf")) {
            self.add(part, of, depth);
        }
    }
}

/// True if every value that `schema` describes is an object.
fn is_object(schema: &Value, of: &TypeSchema, depth: usize) -> bool {
    let Some(depth) = depth.checked_sub(1) else { return false };
    let schema = of.resolved(schema);
    let is_object = |part| is_object(part, of, depth);
    schema["type"] == "object"
        || is_unit(schema)
        || list(schema, "allOf").iter().any(is_object)
        || !alternatives(schema).is_empty() && alternatives(schema).iter().all(is_object)
}

/// True for the schema that `ToSchema` derives for `()` and for a unit struct.
fn is_unit(schema: &Value) -> bool {
    schema["type"].is_null() && schema.get("default") == Some(&Value::Null)
}

#[cfg(test)]
#[expect(dead_code, reason = "only schemas are read")]
mod tests {
    use serde::Deserialize;
    use serde::de::DeserializeOwned;
    use utoipa::ToSchema;

    use super::*;
    use crate::schema::type_schema::Usage;

    #[derive(Deserialize, ToSchema)]
    struct Reset;

    #[derive(Deserialize, ToSchema)]
    struct Add(u32);

    #[derive(Deserialize, ToSchema)]
    enum Change {
        Clear,
        Add { by: u32 },
    }

    #[derive(Deserialize, ToSchema)]
    #[serde(tag = "kind")]
    enum Filter {
        All,
        Above { price: f64 },
    }

    fn fields<T: ToSchema + DeserializeOwned>() -> Fields {
        Fields::of(&TypeSchema::of::<T>(Usage::Body))
    }

    #[test]
    fn a_message_is_an_object_if_all_variants_are() {
        assert!(fields::<Reset>().is_closed(), "it needs no body");
        // Both have values that are no object in JSON: `5` and `"Clear"`.
        assert!(!fields::<Add>().is_object && !fields::<Change>().is_object);
        let filter = fields::<Filter>();
        assert!(filter.is_object && filter.takes("kind") && filter.shape("price").number);
        assert_eq!(filter.required, ["kind"], "one variant has no price");
    }
}
