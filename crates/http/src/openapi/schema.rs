use utoipa::openapi::schema::{
    AdditionalProperties, AllOfBuilder, ArrayItems, KnownFormat, Object, Schema, SchemaFormat,
    SchemaType, Type,
};
use utoipa::openapi::{Ref, RefOr};
use utoipa::{Number, ToSchema};

use crate::routes::fields::{Schemas, resolved};

/// The schema of `T`; those that it refers to are added to `schemas`. The formats of integers fit their
/// values.
pub(crate) fn schema_of<T: ToSchema>(schemas: &mut Schemas) -> RefOr<Schema> {
    let known = schemas.len();
    T::schemas(schemas);
    schemas[known..].iter_mut().for_each(|(_, schema)| widen(schema));
    let mut schema = T::schema();
    widen(&mut schema);
    schema
}

/// The schema of `T`: a reference if it has a name, or in place if it is a list or empty.
pub(crate) fn named<T: ToSchema>(schemas: &mut Schemas) -> RefOr<Schema> {
    match schema_of::<T>(schemas) {
        RefOr::T(Schema::Object(object)) if object.properties.is_empty() => {
            RefOr::T(Schema::Object(object))
        }
        RefOr::T(Schema::Array(array)) => RefOr::T(Schema::Array(array)),
        schema => {
            let name = T::name().into_owned();
            schemas.push((name.clone(), schema));
            RefOr::Ref(Ref::from_schema_name(name))
        }
    }
}

/// As [`named`], for a reply that earlier releases have described as any object. It still says that it is one.
pub(crate) fn named_object<T: ToSchema>(schemas: &mut Schemas) -> RefOr<Schema> {
    let object = AllOfBuilder::new().schema_type(SchemaType::Type(Type::Object));
    RefOr::T(Schema::AllOf(object.item(named::<T>(schemas)).build()))
}

/// The schema without the fields `names`, also without those of flattened structs.
pub(crate) fn without(schema: &RefOr<Schema>, names: &[&str], schemas: &Schemas) -> RefOr<Schema> {
    let is_named = |name: &String| names.contains(&name.as_str());
    match resolved(schema, schemas) {
        Some(Schema::Object(object)) if object.properties.keys().any(is_named) => {
            let mut rest = object.clone();
            rest.properties.retain(|name, _| !is_named(name));
            rest.required.retain(|name| !is_named(name));
            rest.into()
        }
        Some(Schema::AllOf(all)) => {
            let mut rest = all.clone();
            rest.items = all.items.iter().map(|part| without(part, names, schemas)).collect();
            RefOr::T(Schema::AllOf(rest))
        }
        _ => schema.clone(),
    }
}

fn widen(schema: &mut RefOr<Schema>) {
    if let RefOr::T(schema) = schema {
        widen_in(schema);
    }
}

fn widen_in(schema: &mut Schema) {
    match schema {
        Schema::Object(object) => {
            widen_integer(object);
            object.properties.values_mut().for_each(widen);
            if let Some(AdditionalProperties::RefOr(others)) =
                object.additional_properties.as_deref_mut()
            {
                widen(others);
            }
        }
        Schema::Array(array) => {
            if let ArrayItems::RefOrSchema(items) = &mut array.items {
                widen(items);
            }
            array.prefix_items.iter_mut().for_each(widen_in);
        }
        Schema::OneOf(one) => one.items.iter_mut().for_each(widen),
        Schema::AllOf(all) => all.items.iter_mut().for_each(widen),
        Schema::AnyOf(any) => any.items.iter_mut().for_each(widen),
        _ => {}
    }
}

/// Sets the format `int64` for an integer that may not fit in 32 bits. `ToSchema` derives `int32` for a
/// `u32` and no format for a `usize`, and client generators use 32 bits for both. They do so for `uint64`
/// too (`ModelUtils.isLongSchema` of openapi-generator), so a `u64` stays `int64`, up to 2^63 - 1.
fn widen_integer(object: &mut Object) {
    let is_integer = match &object.schema_type {
        SchemaType::Type(one) => *one == Type::Integer,
        SchemaType::Array(several) => several.contains(&Type::Integer),
        SchemaType::AnyValue => false,
    };
    let is_bounded =
        object.maximum.as_ref().is_some_and(|maximum| value(maximum) <= f64::from(i32::MAX));
    let is_unsigned = object.minimum.as_ref().is_some_and(|minimum| value(minimum) >= 0.0);
    let is_wide = match &object.format {
        None => true,
        // `ToSchema` sets a minimum for unsigned types.
        Some(SchemaFormat::KnownFormat(KnownFormat::Int32)) => is_unsigned,
        Some(_) => false,
    };
    if is_integer && is_wide && !is_bounded {
        object.format = Some(SchemaFormat::KnownFormat(KnownFormat::Int64));
    }
}

fn value(number: &Number) -> f64 {
    match *number {
        Number::Int(value) => value as f64,
        Number::UInt(value) => value as f64,
        Number::Float(value) => value,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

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
        let numbers = schema_of::<Numbers>(&mut Vec::new());
        let numbers = serde_json::to_value(numbers).expect("a schema is JSON");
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
        let reply = serde_json::to_value(schema_of::<u32>(&mut Vec::new()));
        assert_eq!(reply.expect("a schema is JSON"), unsigned);
    }
}
