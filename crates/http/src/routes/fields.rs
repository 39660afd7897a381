use std::collections::BTreeMap;

use serde_json::Value;
use utoipa::openapi::schema::{AdditionalProperties, ArrayItems, Object, Schema, SchemaType, Type};
use utoipa::openapi::{Ref, RefOr};

/// Schemas by their names.
pub(crate) type Schemas = Vec<(String, RefOr<Schema>)>;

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
}

pub(crate) struct Field {
    pub(crate) schema: RefOr<Schema>,
    pub(crate) shape: Shape,
}

/// The types that a parameter's text may be parsed as. serde gives no type hints within a flattened struct.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Shape {
    pub(crate) text: bool,
    pub(crate) boolean: bool,
    pub(crate) integer: bool,
    pub(crate) number: bool,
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
    object: false,
    items: None,
};

impl Fields {
    /// The fields of a message; none if it is not an object.
    pub(crate) fn of(schema: &RefOr<Schema>, schemas: &Schemas) -> Self {
        let mut fields = Self::default();
        fields.add(schema, schemas, true, DEPTH);
        fields.is_object = is_object(schema, schemas, DEPTH);
        fields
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

    /// The required lists: an empty one has no parameter in a query string.
    pub(crate) fn required_lists(&self) -> impl Iterator<Item = &str> {
        let required = self.required.iter().map(String::as_str);
        required.filter(|name| self.shape(name).is_list())
    }

    /// Adds the fields of a struct. An alternative or an optional struct has no required fields.
    fn add(&mut self, schema: &RefOr<Schema>, schemas: &Schemas, is_required: bool, depth: usize) {
        let (Some(schema), Some(depth)) = (resolved(schema, schemas), depth.checked_sub(1)) else {
            self.others.get_or_insert_default();
            return;
        };
        let (parts, is_required) = match schema {
            Schema::Object(object) => {
                for (name, schema) in &object.properties {
                    let shape = Shape::of(schema, schemas);
                    let field = Field { schema: schema.clone(), shape };
                    self.by_name.entry(name.clone()).or_insert(field);
                }
                if is_required {
                    self.required.extend(object.required.iter().cloned());
                }
                match object.additional_properties.as_deref() {
                    Some(AdditionalProperties::RefOr(schema)) => {
                        self.others = Some(Shape::of(schema, schemas));
                    }
                    Some(AdditionalProperties::FreeForm(true)) => {
                        self.others.get_or_insert_default();
                    }
                    _ if object.schema_type.is_any_value() && !is_unit(object) => {
                        self.others.get_or_insert_default();
                    }
                    _ => {}
                }
                return;
            }
            Schema::AllOf(all) => (&all.items, is_required),
            Schema::OneOf(one) => (&one.items, false),
            Schema::AnyOf(any) => (&any.items, false),
            _ => return,
        };
        self.has_flattened = true;
        for part in parts {
            self.add(part, schemas, is_required, depth);
        }
    }
}

impl Shape {
    fn of(schema: &RefOr<Schema>, schemas: &Schemas) -> Self {
        let mut shape = Self::default();
        shape.add(schema, schemas, DEPTH);
        shape
    }

    /// True if the value can only be a list.
    pub(crate) fn is_list(&self) -> bool {
        self.items.is_some()
            && !(self.text || self.boolean || self.integer || self.number || self.object)
    }

    /// True if it may contain an object: `form` style of OpenAPI cannot express that.
    pub(crate) fn is_json(&self) -> bool {
        self.object || self.items.as_ref().is_some_and(|items| items.is_json())
    }

    fn add(&mut self, schema: &RefOr<Schema>, schemas: &Schemas, depth: usize) {
        let (Some(schema), Some(depth)) = (resolved(schema, schemas), depth.checked_sub(1)) else {
            return;
        };
        let choices = match schema {
            Schema::Object(object) => return self.add_types(&object.schema_type),
            Schema::Array(array) => {
                let items = self.items.get_or_insert_default();
                if let ArrayItems::RefOrSchema(schema) = &array.items {
                    items.add(schema, schemas, depth);
                }
                for schema in &array.prefix_items {
                    items.add(&RefOr::T(schema.clone()), schemas, depth);
                }
                return;
            }
            Schema::OneOf(one) => &one.items,
            Schema::AllOf(all) => &all.items,
            Schema::AnyOf(any) => &any.items,
            _ => return,
        };
        for choice in choices {
            self.add(choice, schemas, depth);
        }
    }

    fn add_types(&mut self, types: &SchemaType) {
        let types = match types {
            SchemaType::Type(one) => std::slice::from_ref(one),
            SchemaType::Array(several) => several,
            SchemaType::AnyValue => &[],
        };
        for one in types {
            match one {
                Type::String => self.text = true,
                Type::Boolean => self.boolean = true,
                Type::Integer => self.integer = true,
                Type::Number => self.number = true,
                Type::Object => self.object = true,
                Type::Array => {
                    self.items.get_or_insert_default();
                }
                Type::Null => {}
            }
        }
    }
}

/// True if every value that `schema` describes is an object.
fn is_object(schema: &RefOr<Schema>, schemas: &Schemas, depth: usize) -> bool {
    let Some(depth) = depth.checked_sub(1) else { return false };
    let is_object = |part| is_object(part, schemas, depth);
    match resolved(schema, schemas) {
        Some(Schema::Object(object)) => {
            object.schema_type == Type::Object.into() || is_unit(object)
        }
        Some(Schema::AllOf(all)) => all.items.iter().any(is_object),
        Some(Schema::OneOf(one)) => one.items.iter().all(is_object),
        Some(Schema::AnyOf(any)) => any.items.iter().all(is_object),
        _ => false,
    }
}

/// True for the schema that `ToSchema` derives for `()` and for a unit struct.
fn is_unit(object: &Object) -> bool {
    object.schema_type.is_any_value() && object.default == Some(Value::Null)
}

/// Follows a reference.
pub(crate) fn resolved<'s>(schema: &'s RefOr<Schema>, schemas: &'s Schemas) -> Option<&'s Schema> {
    match schema {
        RefOr::T(schema) => Some(schema),
        RefOr::Ref(Ref { ref_location, .. }) => {
            let (_, name) = ref_location.rsplit_once('/')?;
            let (_, schema) = schemas.iter().find(|(known, _)| known == name)?;
            // `ToSchema` derives no reference to a reference.
            if let RefOr::T(schema) = schema { Some(schema) } else { None }
        }
    }
}

#[cfg(test)]
#[expect(dead_code, reason = "only schemas are read")]
mod tests {
    use serde::Serialize;
    use utoipa::ToSchema;

    use super::*;
    use crate::openapi::schema::schema_of;

    #[derive(ToSchema)]
    struct Reset;

    #[derive(ToSchema)]
    struct Add(u32);

    #[derive(Serialize, ToSchema)]
    enum Change {
        Clear,
        Add { by: u32 },
    }

    #[derive(Serialize, ToSchema)]
    #[serde(tag = "kind")]
    enum Filter {
        All,
        Above { price: f64 },
    }

    fn fields<T: ToSchema>() -> Fields {
        let mut schemas = Vec::new();
        let schema = schema_of::<T>(&mut schemas);
        Fields::of(&schema, &schemas)
    }

    #[test]
    fn a_message_is_an_object_if_all_variants_are() {
        assert!(fields::<Reset>().is_closed(), "it needs no body");
        // Both have values that are no object in JSON: `5` and `"Clear"`.
        assert!(!fields::<Add>().is_object && !fields::<Change>().is_object);
        let filter = fields::<Filter>();
        assert!(filter.is_object && filter.takes("kind") && filter.shape("price").number);
        assert!(filter.required.is_empty(), "one variant has no price");
    }
}
