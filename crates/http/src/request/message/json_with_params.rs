use std::borrow::Cow;
use std::cell::RefCell;
use std::fmt;

use serde::de::value::{BorrowedStrDeserializer, StrDeserializer};
use serde::de::{DeserializeSeed, MapAccess, Visitor};
use serde::{Deserializer, forward_to_deserialize_any};
use serde_json::{Error, Value};

use crate::base::invalid::Invalid;
use crate::request::params::Params;
use crate::request::params::param_value::ParamValue;

/// Deserializes a JSON object together with the parameters of the path, as if they were fields of it.
///
/// The body may repeat a parameter with the same value.
pub(crate) struct JsonWithParams<'p, D> {
    pub(crate) json: D,
    pub(crate) params: &'p Params<'p>,
    pub(crate) contradictions: &'p RefCell<Vec<Invalid>>,
}

impl<'de, D: Deserializer<'de, Error = Error>> Deserializer<'de> for JsonWithParams<'de, D> {
    type Error = Error;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        let Self { json, params, contradictions } = self;
        json.deserialize_map(MergingVisitor { visitor, params, contradictions })
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        visitor: V,
    ) -> Result<V::Value, Error> {
        visitor.visit_newtype_struct(self)
    }

    forward_to_deserialize_any! {
        bool i8 i16 i32 i64 i128 u8 u16 u32 u64 u128 f32 f64 char str string bytes byte_buf option
        unit unit_struct seq tuple tuple_struct map struct enum identifier
        ignored_any
    }
}

struct MergingVisitor<'p, V> {
    visitor: V,
    params: &'p Params<'p>,
    contradictions: &'p RefCell<Vec<Invalid>>,
}

impl<'de, V: Visitor<'de>> Visitor<'de> for MergingVisitor<'de, V> {
    type Value = V::Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.visitor.expecting(f)
    }

    fn visit_map<A: MapAccess<'de>>(self, json: A) -> Result<V::Value, A::Error> {
        let Self { visitor, params, contradictions } = self;
        visitor.visit_map(MergedMap { json, params, next: 0, value: None, contradictions })
    }
}

struct MergedMap<'p, A> {
    json: A,
    params: &'p Params<'p>,
    next: usize,
    /// The value of the parameter whose name was read last.
    value: Option<ParamValue<'p>>,
    contradictions: &'p RefCell<Vec<Invalid>>,
}

impl<'de, A: MapAccess<'de>> MergedMap<'de, A> {
    /// The name of the next parameter, or of the next field of the body that is none.
    fn next_name(&mut self) -> Result<Option<Cow<'de, str>>, A::Error> {
        if let Some((name, value)) = self.params.at(self.next) {
            self.next += 1;
            self.value = Some(value);
            return Ok(Some(Cow::Borrowed(name)));
        }
        self.value = None;
        while let Some(key) = self.json.next_key_seed(KeySeed)? {
            if self.params.is_filled(&key) {
                self.json.next_value::<Value>()?;
                self.contradictions.borrow_mut().push(Invalid::filled(&key));
                continue;
            }
            let Some(text) = self.params.get(&key) else {
                return Ok(Some(key));
            };
            let value: Value = self.json.next_value()?;
            if !is_same(&value, text) {
                let is_expected = self.params.of_precondition == Some(&key);
                let source = if is_expected { "precondition" } else { "path" };
                let detail = format!("the {source} says `{text}`, and the body says `{value}`");
                self.contradictions.borrow_mut().push(Invalid::field(&*key, detail));
            }
        }
        Ok(None)
    }
}

impl<'de, A: MapAccess<'de>> MapAccess<'de> for MergedMap<'de, A> {
    type Error = A::Error;

    fn next_key_seed<K: DeserializeSeed<'de>>(
        &mut self,
        seed: K,
    ) -> Result<Option<K::Value>, A::Error> {
        match self.next_name()? {
            Some(Cow::Borrowed(name)) => {
                seed.deserialize(BorrowedStrDeserializer::new(name)).map(Some)
            }
            Some(Cow::Owned(name)) => seed.deserialize(StrDeserializer::new(&name)).map(Some),
            None => Ok(None),
        }
    }

    fn next_value_seed<T: DeserializeSeed<'de>>(&mut self, seed: T) -> Result<T::Value, A::Error> {
        match self.value.take() {
            // Both errors have the same type, but the generic `MapAccess` hides that.
            Some(value) => seed.deserialize(value).map_err(serde::de::Error::custom),
            None => self.json.next_value_seed(seed),
        }
    }
}

pub(crate) fn is_same(value: &Value, text: &str) -> bool {
    match value {
        Value::String(value) => value == text,
        Value::Number(number) => number.to_string() == text,
        Value::Bool(value) => text == if *value { "true" } else { "false" },
        _ => false,
    }
}

/// Reads a key, borrowed from the body if possible.
struct KeySeed;

impl<'de> DeserializeSeed<'de> for KeySeed {
    type Value = Cow<'de, str>;

    fn deserialize<D: Deserializer<'de>>(self, json: D) -> Result<Self::Value, D::Error> {
        json.deserialize_str(self)
    }
}

impl<'de> Visitor<'de> for KeySeed {
    type Value = Cow<'de, str>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a field's name")
    }

    fn visit_borrowed_str<E>(self, key: &'de str) -> Result<Self::Value, E> {
        Ok(Cow::Borrowed(key))
    }

    fn visit_str<E>(self, key: &str) -> Result<Self::Value, E> {
        Ok(Cow::Owned(key.to_owned()))
    }
}
