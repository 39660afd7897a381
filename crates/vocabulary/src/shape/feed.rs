//! Lets a type read a made-up value. This is the only code of the tracer that is compiled for each type.

use std::any::{TypeId, type_name};
use std::hash::{BuildHasher, Hash};
use std::{mem, slice};

use serde::de::{
    DeserializeOwned, DeserializeSeed, EnumAccess, Error, Expected, MapAccess, SeqAccess,
    Unexpected, VariantAccess, Visitor,
};
use serde::{Deserialize, Deserializer, Serialize, Serializer, forward_to_deserialize_any};

use super::reading::{Complaint, Names, Noted, Reading, Wanted, note};
use super::value::{Entry, Value};
use crate::secret_fields::with_blank_passwords;
use crate::{Event, Format, Wire};

/// What the visitor of an enum without a `tag` expects in serde's buffer.
pub(super) const ENUM: &str = "string or map";

/// The bytes of a UUID of version 4.
const BYTES: [u8; 16] = [0, 0, 0, 0, 0, 0, 0x40, 0, 0x80, 0, 0, 0, 0, 0, 0, 0];

/// The most options and newtypes around one value. In serde's buffer, a hole is so many newtypes.
const WRAPPERS_MAX: u8 = 10;

static NIL: Value = Value::Nil;

/// A type that reads values.
#[derive(Clone, Copy, Debug)]
pub(super) struct Reader {
    pub(super) id: TypeId,
    accepts: fn(Feed<'_>) -> bool,
}

/// The type of a whole payload, in its format.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Root {
    pub(super) id: TypeId,
    pub(super) reader: Reader,
    /// Names that it may read, and that serde does not show.
    pub(super) unlisted: Names,
    is_text: fn() -> Option<bool>,
    rewrite: fn(Feed<'_>) -> Option<Value>,
}

impl Reader {
    fn of<'de, T: Deserialize<'de>>() -> Self {
        Self { id: typeid::of::<T>(), accepts: |feed| T::deserialize(feed).is_ok() }
    }

    pub(super) fn read(self, value: &Value, is_text: bool) -> Reading {
        Reading::of(|| (self.accepts)(Feed::new(value, is_text)).then_some(())).0
    }
}

impl Root {
    pub(crate) fn of<F: Format, T: Wire>() -> Self {
        let rewrite = |feed: Feed<'_>| {
            let value = T::deserialize(feed).ok()?;
            let mut bytes = Vec::new();
            F::encode(&value, &mut bytes).ok()?;
            Value::decode::<F>(&bytes)
        };
        Self { id: TypeId::of::<(F, T)>(), rewrite, ..Self::of_reader::<F, T>() }
    }

    pub(super) fn of_event<E: Event>() -> Self {
        Self { id: TypeId::of::<(E,)>(), unlisted: E::UNLISTED, ..Self::of::<E::Format, E>() }
    }

    /// A type that is never written.
    pub(super) fn of_reader<F: Format, T: DeserializeOwned + 'static>() -> Self {
        Self {
            id: TypeId::of::<(F, T, ())>(),
            reader: Reader::of::<T>(),
            unlisted: &[],
            is_text: is_text::<F>,
            rewrite: |_| None,
        }
    }

    pub(super) fn is_text(self) -> bool {
        Reading::of(self.is_text).1.unwrap_or(true)
    }

    /// What the type writes after it has read `value`.
    pub(super) fn rewrite(self, value: &Value, is_text: bool) -> Option<Value> {
        let rewrite = || (self.rewrite)(Feed::new(value, is_text));
        Reading::of(|| with_blank_passwords(rewrite).0).1
    }
}

fn is_text<F: Format>() -> Option<bool> {
    struct IsText;

    impl Serialize for IsText {
        fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
            let is_text = serializer.is_human_readable();
            serializer.serialize_bool(is_text)
        }
    }

    let mut bytes = Vec::new();
    F::encode(&IsText, &mut bytes).ok()?;
    F::decode(&bytes).ok()
}

#[derive(Clone, Copy)]
pub(super) struct Feed<'a> {
    value: &'a Value,
    is_text: bool,
    /// How many options and newtypes surround the value.
    depth: u8,
}

impl<'a> Feed<'a> {
    fn new(value: &'a Value, is_text: bool) -> Self {
        Self { value, is_text, depth: 0 }
    }

    fn with(self, value: &'a Value) -> Self {
        Self::new(value, self.is_text)
    }

    /// The content of an option or a newtype. That has an end, since a type may be nothing but these.
    fn within(self) -> Self {
        if self.depth == WRAPPERS_MAX {
            return self.with(&NIL);
        }
        Self { depth: self.depth + 1, ..self }
    }

    /// Reads a part whose type is known.
    fn read<'de, T: Deserialize<'de>>(self) -> Result<T, Noted> {
        let result = T::deserialize(self);
        if result.is_err() {
            self.note_inner(Reader::of::<T>());
        }
        result
    }

    fn note_inner(self, reader: Reader) {
        if matches!(self.value, Value::Hole) {
            Reading::change(|reading| reading.inner = Some(reader));
        }
    }

    /// The error of a struct or an enum at a value that is none.
    fn refuse(self, text: &dyn Expected, visitor: TypeId, names: Names) -> Noted {
        if !matches!(self.value, Value::Hole) {
            return note(Complaint::Misfit);
        }
        note(Complaint::Wants(Wanted { text: text.to_string(), listed: Some((visitor, names)) }))
    }

    fn entries(self, entries: &'a [Entry]) -> Entries<'a> {
        Entries { unread: entries.iter(), feed: self }
    }
}

/// Notes which variant of serde's generated enum has read a name.
fn note_identifier(type_name: &str, discriminant: impl Hash) {
    if type_name.ends_with("::__Field") {
        let number = foldhash::fast::FixedState::default().hash_one(discriminant);
        Reading::change(|reading| reading.variant = Some(number));
    }
}

/// Notes a well-known set by its Rust name, since a past schema cannot be asked what it writes.
fn note_collection(type_name: &str) {
    let (path, _) = type_name.split_once('<').unwrap_or_default();
    if ["::BTreeSet", "::HashSet", "::IndexSet"].iter().any(|set| path.ends_with(set)) {
        Reading::change(|reading| reading.is_set = true);
    }
}

impl<'de> Deserializer<'de> for Feed<'_> {
    type Error = Noted;

    fn is_human_readable(&self) -> bool {
        self.is_text
    }

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Noted> {
        match self.value {
            Value::Hole => visitor.visit_newtype_struct(self.within()),
            Value::Nil | Value::Other(_) => visitor.visit_unit(),
            Value::Bool => visitor.visit_bool(true),
            Value::Integer(number) => visitor.visit_u64(*number),
            Value::Text(text) => visitor.visit_str(text),
            Value::Bytes => visitor.visit_bytes(&BYTES),
            Value::List(items) => visitor.visit_seq(Items { unread: items.iter(), feed: self }),
            Value::Map(entries) => visitor.visit_map(self.entries(entries)),
        }
    }

    fn deserialize_identifier<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Noted> {
        let identifier = match self.value {
            Value::Integer(index) => visitor.visit_u64::<Noted>(*index)?,
            Value::Text(name) => visitor.visit_str::<Noted>(name)?,
            Value::Hole => return Err(Noted::invalid_type(Unexpected::NewtypeStruct, &visitor)),
            _ => return Err(note(Complaint::Misfit)),
        };
        note_identifier(type_name::<V::Value>(), mem::discriminant(&identifier));
        Ok(identifier)
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Noted> {
        match self.value {
            Value::Nil => visitor.visit_none(),
            _ => visitor.visit_some(self.within()),
        }
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        visitor: V,
    ) -> Result<V::Value, Noted> {
        visitor.visit_newtype_struct(self.within())
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Noted> {
        if matches!(self.value, Value::Hole) {
            note_collection(type_name::<V::Value>());
        }
        self.deserialize_any(visitor)
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        fields: Names,
        visitor: V,
    ) -> Result<V::Value, Noted> {
        match self.value {
            Value::Map(entries) => visitor.visit_map(self.entries(entries)),
            _ => Err(self.refuse(&visitor, typeid::of::<V>(), fields)),
        }
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _: &'static str,
        variants: Names,
        visitor: V,
    ) -> Result<V::Value, Noted> {
        let (name, content) = match self.value {
            Value::Text(_) => (self.value, &NIL),
            Value::Map(entries) if entries.len() == 1 => (&entries[0].0, &entries[0].1),
            _ => return Err(self.refuse(&ENUM, typeid::of::<V>(), variants)),
        };
        visitor.visit_enum(Variant { name: self.with(name), content: self.with(content) })
    }

    forward_to_deserialize_any! {
        bool i8 i16 i32 i64 i128 u8 u16 u32 u64 u128 f32 f64 char str string bytes byte_buf unit unit_struct
        tuple tuple_struct map ignored_any
    }
}

struct Items<'a> {
    unread: slice::Iter<'a, Value>,
    feed: Feed<'a>,
}

impl<'de> SeqAccess<'de> for Items<'_> {
    type Error = Noted;

    fn next_element_seed<S: DeserializeSeed<'de>>(
        &mut self,
        seed: S,
    ) -> Result<Option<S::Value>, Noted> {
        let Some(item) = self.unread.next() else { return Ok(None) };
        Ok(Some(seed.deserialize(self.feed.with(item))?))
    }

    fn next_element<T: Deserialize<'de>>(&mut self) -> Result<Option<T>, Noted> {
        let Some(item) = self.unread.next() else { return Ok(None) };
        Ok(Some(self.feed.with(item).read()?))
    }
}

struct Entries<'a> {
    unread: slice::Iter<'a, Entry>,
    /// The value of the last key.
    feed: Feed<'a>,
}

impl<'a> Entries<'a> {
    fn advance(&mut self) -> Option<Feed<'a>> {
        let (key, value) = self.unread.next()?;
        self.feed = self.feed.with(value);
        Reading::change(|reading| reading.variant = None);
        Some(self.feed.with(key))
    }
}

fn note_key() {
    Reading::change(|reading| reading.field = reading.variant.take());
}

impl<'de> MapAccess<'de> for Entries<'_> {
    type Error = Noted;

    fn next_key_seed<S: DeserializeSeed<'de>>(
        &mut self,
        seed: S,
    ) -> Result<Option<S::Value>, Noted> {
        let Some(key) = self.advance() else { return Ok(None) };
        let key = seed.deserialize(key)?;
        note_key();
        Ok(Some(key))
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value, Noted> {
        seed.deserialize(self.feed)
    }

    fn next_value<T: Deserialize<'de>>(&mut self) -> Result<T, Noted> {
        self.feed.read()
    }

    fn next_entry<K: Deserialize<'de>, T: Deserialize<'de>>(
        &mut self,
    ) -> Result<Option<(K, T)>, Noted> {
        let Some(key) = self.advance() else { return Ok(None) };
        Ok(Some((key.read()?, self.feed.read()?)))
    }
}

struct Variant<'a> {
    name: Feed<'a>,
    content: Feed<'a>,
}

impl<'de, 'a> EnumAccess<'de> for Variant<'a> {
    type Error = Noted;
    type Variant = Feed<'a>;

    fn variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<(S::Value, Feed<'a>), Noted> {
        Ok((seed.deserialize(self.name)?, self.content))
    }
}

impl<'de> VariantAccess<'de> for Feed<'_> {
    type Error = Noted;

    fn unit_variant(self) -> Result<(), Noted> {
        self.read()
    }

    fn newtype_variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<S::Value, Noted> {
        seed.deserialize(self)
    }

    fn newtype_variant<T: Deserialize<'de>>(self) -> Result<T, Noted> {
        self.read()
    }

    fn tuple_variant<V: Visitor<'de>>(self, _: usize, visitor: V) -> Result<V::Value, Noted> {
        self.deserialize_any(visitor)
    }

    fn struct_variant<V: Visitor<'de>>(self, fields: Names, visitor: V) -> Result<V::Value, Noted> {
        self.deserialize_struct("", fields, visitor)
    }
}
