//! A value of any type: a made-up one that a type reads, or a payload that is decoded without its type.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::fmt;
use std::hash::{BuildHasher, Hash};

use serde::de::{Error, MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer};

use crate::Format;

pub(super) type Entry = (Value, Value);

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Value {
    /// What no type accepts, so that it tells what it expects.
    Hole,
    Nil,
    Bool,
    Integer(u64),
    /// A hash of any other scalar of a payload.
    Other(u64),
    Text(Cow<'static, str>),
    /// Sixteen bytes.
    Bytes,
    List(Vec<Value>),
    /// Also a struct, or a variant with its content.
    Map(Vec<Entry>),
}

impl Value {
    /// A text that names no field and no variant.
    pub(super) const NO_NAME: Self = Self::text("?");

    pub(super) const fn text(text: &'static str) -> Self {
        Self::Text(Cow::Borrowed(text))
    }

    pub(super) fn owned_text(text: &str) -> Self {
        Self::Text(Cow::Owned(text.to_owned()))
    }

    pub(super) fn decode<F: Format>(payload: &[u8]) -> Option<Self> {
        F::decode(payload).ok()
    }

    fn other(scalar: impl Hash) -> Self {
        Self::Other(foldhash::quality::FixedState::default().hash_one(scalar))
    }

    pub(super) fn as_text(&self) -> Option<&str> {
        if let Self::Text(text) = self { Some(&**text) } else { None }
    }

    /// All texts within it, also those that are keys.
    pub(super) fn texts(&self) -> BTreeSet<String> {
        let mut texts = BTreeSet::new();
        let mut unseen = vec![self];
        while let Some(value) = unseen.pop() {
            match value {
                Self::List(items) => unseen.extend(items),
                Self::Map(entries) => {
                    unseen.extend(entries.iter().flat_map(|(key, value)| [key, value]));
                }
                other => texts.extend(other.as_text().map(str::to_owned)),
            }
        }
        texts
    }
}

impl<'de> Deserialize<'de> for Value {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(AnyValue)
    }
}

struct AnyValue;

macro_rules! visit_others {
    ($($method:ident $type:ty),*) => {$(
        fn $method<E: Error>(self, scalar: $type) -> Result<Value, E> {
            Ok(Value::other(scalar))
        }
    )*};
}

impl<'de> Visitor<'de> for AnyValue {
    type Value = Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("any value")
    }

    visit_others!(
        visit_bool bool, visit_i64 i64, visit_u64 u64, visit_i128 i128, visit_u128 u128, visit_bytes &[u8]
    );

    fn visit_f64<E: Error>(self, number: f64) -> Result<Value, E> {
        Ok(Value::other(number.to_bits()))
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<Value, E> {
        Ok(Value::owned_text(text))
    }

    fn visit_unit<E: Error>(self) -> Result<Value, E> {
        Ok(Value::Nil)
    }

    fn visit_none<E: Error>(self) -> Result<Value, E> {
        Ok(Value::Nil)
    }

    fn visit_some<D: Deserializer<'de>>(self, inner: D) -> Result<Value, D::Error> {
        Value::deserialize(inner)
    }

    fn visit_newtype_struct<D: Deserializer<'de>>(self, inner: D) -> Result<Value, D::Error> {
        Value::deserialize(inner)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<Value, A::Error> {
        let mut items = Vec::new();
        while let Some(item) = list.next_element()? {
            items.push(item);
        }
        Ok(Value::List(items))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Value, A::Error> {
        let mut entries = Vec::new();
        while let Some(entry) = map.next_entry()? {
            entries.push(entry);
        }
        Ok(Value::Map(entries))
    }
}
