//! Writes a state as JSON for operators. It differs from `serde_json::to_value` where that would fail, show another
//! value, or give two results for equal states.

use std::any::type_name;

use serde::ser::{self, Serialize, Serializer};
use serde_json::{Error, Map, Number, Value};

use crate::schema::json::object;

/// The items of hashed sets are sorted. Numbers that a [`Value`] cannot hold, and all keys of maps, become strings.
pub(super) fn to_json<T: Serialize + ?Sized>(value: &T) -> Result<Value, Error> {
    value.serialize(Writer)
}

struct Writer;

/// A list, and the variant that contains it.
struct Items(Vec<Value>, Option<&'static str>);

#[derive(Default)]
struct Fields {
    fields: Map<String, Value>,
    /// The key of the next value of a map.
    key: String,
    variant: Option<&'static str>,
}

/// Begins the only field of a `RawValue`, which contains JSON as text.
const RAW: &str = "$serde_json::private::";

/// True if `I` iterates in the order of hashes. Serde tells a set from a list only by this type.
fn is_hashed<I>() -> bool {
    let mut types = type_name::<I>().split(['<', '[']);
    let source = types.find(|name| !name.contains("core::iter::"));
    source.is_some_and(|name| {
        ["::HashSet", "::hash::", "hashbrown::"].iter().any(|part| name.contains(part))
    })
}

fn sort(items: &mut [Value]) {
    items.sort_by_cached_key(|item| (item.as_number().and_then(Number::as_i128), item.to_string()));
}

fn number(number: Option<Number>, value: impl ToString) -> Value {
    number.map_or_else(|| value.to_string().into(), Value::Number)
}

fn within(variant: Option<&str>, value: Value) -> Value {
    match variant {
        Some(variant) => object! { variant: value },
        None => value,
    }
}

macro_rules! as_they_are {
    ($($method:ident: $kind:ty),*) => {$(
        fn $method(self, value: $kind) -> Result<Value, Error> {
            Ok(value.into())
        }
    )*};
}

impl Serializer for Writer {
    type Ok = Value;
    type Error = Error;
    type SerializeSeq = Items;
    type SerializeTuple = Items;
    type SerializeTupleStruct = Items;
    type SerializeTupleVariant = Items;
    type SerializeMap = Fields;
    type SerializeStruct = Fields;
    type SerializeStructVariant = Fields;

    as_they_are!(serialize_i8: i8, serialize_i16: i16, serialize_i32: i32, serialize_i64: i64);
    as_they_are!(serialize_u8: u8, serialize_u16: u16, serialize_u32: u32, serialize_u64: u64);
    as_they_are!(serialize_bool: bool, serialize_str: &str, serialize_bytes: &[u8]);

    fn serialize_i128(self, value: i128) -> Result<Value, Error> {
        Ok(number(Number::from_i128(value), value))
    }

    fn serialize_u128(self, value: u128) -> Result<Value, Error> {
        Ok(number(Number::from_u128(value), value))
    }

    /// A conversion would add digits: 19.99 would become 19.989999771118164.
    fn serialize_f32(self, value: f32) -> Result<Value, Error> {
        Ok(number(value.to_string().parse().ok().and_then(Number::from_f64), value))
    }

    fn serialize_f64(self, value: f64) -> Result<Value, Error> {
        Ok(number(Number::from_f64(value), value))
    }

    fn serialize_char(self, value: char) -> Result<Value, Error> {
        Ok(value.to_string().into())
    }

    fn serialize_none(self) -> Result<Value, Error> {
        Ok(Value::Null)
    }

    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Result<Value, Error> {
        to_json(value)
    }

    fn serialize_unit(self) -> Result<Value, Error> {
        Ok(Value::Null)
    }

    fn serialize_unit_struct(self, _: &str) -> Result<Value, Error> {
        Ok(Value::Null)
    }

    fn serialize_unit_variant(self, _: &str, _: u32, variant: &str) -> Result<Value, Error> {
        Ok(variant.into())
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(
        self,
        _: &str,
        value: &T,
    ) -> Result<Value, Error> {
        to_json(value)
    }

    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        _: &str,
        _: u32,
        variant: &str,
        value: &T,
    ) -> Result<Value, Error> {
        Ok(within(Some(variant), to_json(value)?))
    }

    fn collect_seq<I>(self, items: I) -> Result<Value, Error>
    where
        I: IntoIterator,
        I::Item: Serialize,
    {
        let items = items.into_iter().map(|item| to_json(&item));
        let mut items = items.collect::<Result<Vec<_>, _>>()?;
        if is_hashed::<I>() {
            sort(&mut items);
        }
        Ok(items.into())
    }

    fn serialize_seq(self, _: Option<usize>) -> Result<Items, Error> {
        Ok(Items(Vec::new(), None))
    }

    fn serialize_tuple(self, _: usize) -> Result<Items, Error> {
        Ok(Items(Vec::new(), None))
    }

    fn serialize_tuple_struct(self, _: &str, _: usize) -> Result<Items, Error> {
        Ok(Items(Vec::new(), None))
    }

    fn serialize_tuple_variant(
        self,
        _: &str,
        _: u32,
        variant: &'static str,
        _: usize,
    ) -> Result<Items, Error> {
        Ok(Items(Vec::new(), Some(variant)))
    }

    fn serialize_map(self, _: Option<usize>) -> Result<Fields, Error> {
        Ok(Fields::default())
    }

    fn serialize_struct(self, _: &str, _: usize) -> Result<Fields, Error> {
        Ok(Fields::default())
    }

    fn serialize_struct_variant(
        self,
        _: &str,
        _: u32,
        variant: &'static str,
        _: usize,
    ) -> Result<Fields, Error> {
        Ok(Fields { variant: Some(variant), ..Fields::default() })
    }
}

macro_rules! lists {
    ($($kind:ident: $method:ident),*) => {$(
        impl ser::$kind for Items {
            type Ok = Value;
            type Error = Error;

            fn $method<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), Error> {
                self.0.push(to_json(value)?);
                Ok(())
            }

            fn end(self) -> Result<Value, Error> {
                Ok(within(self.1, self.0.into()))
            }
        }
    )*};
}

lists!(SerializeSeq: serialize_element, SerializeTuple: serialize_element);
lists!(SerializeTupleStruct: serialize_field, SerializeTupleVariant: serialize_field);

macro_rules! structs {
    ($($kind:ident),*) => {$(
        impl ser::$kind for Fields {
            type Ok = Value;
            type Error = Error;

            fn serialize_field<T: Serialize + ?Sized>(&mut self, name: &str, value: &T) -> Result<(), Error> {
                self.fields.insert(name.to_owned(), to_json(value)?);
                Ok(())
            }

            fn end(self) -> Result<Value, Error> {
                if let Some((name, Value::String(json))) = self.fields.iter().next()
                    && name.starts_with(RAW)
                {
                    return serde_json::from_str(json);
                }
                Ok(within(self.variant, self.fields.into()))
            }
        }
    )*};
}

structs!(SerializeStruct, SerializeStructVariant);

impl ser::SerializeMap for Fields {
    type Ok = Value;
    type Error = Error;

    fn serialize_key<T: Serialize + ?Sized>(&mut self, key: &T) -> Result<(), Error> {
        self.key = match to_json(key)? {
            Value::String(key) => key,
            other => other.to_string(),
        };
        Ok(())
    }

    fn serialize_value<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), Error> {
        self.fields.insert(std::mem::take(&mut self.key), to_json(value)?);
        Ok(())
    }

    fn end(self) -> Result<Value, Error> {
        Ok(self.fields.into())
    }
}
