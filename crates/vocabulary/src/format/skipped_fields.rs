//! Reads from the layout of a stored state whether it has fields that its bytes lack: those that serde skips, and those
//! that a later release has added.
//!
//! Serde does not show such a field, but it tells the size of each value that it decodes:
//!
//! | the decoded fields | result |
//! |---|---|
//! | fill each struct exactly | nothing is lost |
//! | leave more than padding | [`Loss::Field`] |
//! | leave padding, into which a small field fits | [`Loss::Unknown`] |
//! | are buffered, converted, or part of an enum | [`Loss::Unknown`] |
//!
//! A field with `serialize_with` and no `deserialize_with` is a loss too: its function may round or mask the value.

use std::any::type_name;
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::io::Read;
use std::marker::PhantomData;

use serde::de::{
    DeserializeOwned, DeserializeSeed, EnumAccess, Error, MapAccess, SeqAccess, VariantAccess,
    Visitor,
};
use serde::{Deserialize, Deserializer, Serialize};

use crate::format::value_hash::{converted_fields, is_wrapper, omitted_fields};
use crate::{AlikeVariants, DecodeError, Format, Loss, StreamFormat};

/// What the `T` in `bytes` may have lost.
pub(crate) fn loss_in<F: Format, T: Serialize + DeserializeOwned>(bytes: &[u8]) -> Option<Loss> {
    lost_variant::<T>().or_else(|| decode_with_loss::<F, T>(bytes).ok()?.1)
}

/// Searches `T` for variants that are written alike, which is slow.
pub(crate) fn lost_variant<T: DeserializeOwned>() -> Option<Loss> {
    AlikeVariants::of::<T>().map(|alike| Loss::Variant(alike.within))
}

/// Decodes a `T`, and tells what it may have lost, apart from a [`lost_variant`].
pub(crate) fn decode_with_loss<F: Format, T: Serialize + DeserializeOwned>(
    bytes: &[u8],
) -> Result<(T, Option<Loss>), DecodeError> {
    let Ok(Probe(found, value)) = F::decode_stored::<Probe<T>>(bytes) else {
        // A `Deserialize` by hand may accept values that the probe does not pass on.
        return Ok((F::decode_stored(bytes)?, Some(Loss::Unknown)));
    };
    let loss = found.loss(converted_fields(&value), &|| omitted_fields(&value));
    Ok((value, loss))
}

/// Decodes a `T`, and gives it with the result of [`loss_in`].
pub(crate) fn read_with_loss<F: StreamFormat, T: Serialize + DeserializeOwned>(
    bytes: &mut dyn Read,
) -> Result<(T, Option<Loss>), DecodeError> {
    let _stored = crate::Decryption::allow_stored();
    let Probe(found, value) = F::decode_from::<Probe<T>>(bytes)?;
    let loss = lost_variant::<T>()
        .or_else(|| found.loss(converted_fields(&value), &|| omitted_fields(&value)));
    Ok((value, loss))
}

/// True if a derive of serde has generated the visitor `V`. A visitor by hand may compute the fields that it lacks.
fn is_derived<V>() -> bool {
    type_name::<V>().contains("__Visitor")
}

/// The type for which a derive of serde has generated the type `name`, as in `_::<impl Serialize for Row>::…`.
fn deriving_type(name: &'static str) -> Option<&'static str> {
    name.split_once(" for ")?.1.split(['<', '>']).next()
}

/// A struct that is larger than its decoded values, and those of its fields that may be left out on purpose.
type Short = (&'static str, &'static [&'static str]);

#[derive(Default)]
struct Found {
    short: RefCell<Vec<Short>>,
    /// The types that serde has generated for the watched structs, each with the number of values that it has read by a
    /// function of `deserialize_with` or `with`. Their names are parsed only if a function has written a value.
    converted: RefCell<Vec<(&'static str, usize)>>,
    /// True if serde has buffered a value, as for `flatten` and `tag`.
    has_unwatched: Cell<bool>,
    /// True if the decoded values do not account for each byte of a type.
    has_gap: Cell<bool>,
    /// The size of the type that begins to decode itself; zero if it is not known.
    next_size: Cell<usize>,
}

impl Found {
    fn loss(
        &self,
        converted: BTreeMap<&'static str, usize>,
        omitted: &dyn Fn() -> Option<BTreeSet<&'static str>>,
    ) -> Option<Loss> {
        let is_unknown = self.has_gap.get() || self.has_unwatched.get() || !converted.is_empty();
        let is_one_way = |(wrapper, written): (&'static str, usize)| {
            let read = deriving_type(wrapper).and_then(|name| self.converted_of(name));
            read.is_some_and(|read| read < written && (read == 0 || !self.has_unwatched.get()))
        };
        if converted.into_iter().any(is_one_way) {
            return Some(Loss::Conversion);
        }
        self.short_struct(omitted).map(Loss::Field).or(is_unknown.then_some(Loss::Unknown))
    }

    /// Names a struct that lacks more than the fields that `skip_serializing_if` has `omitted`.
    fn short_struct(
        &self,
        omitted: &dyn Fn() -> Option<BTreeSet<&'static str>>,
    ) -> Option<&'static str> {
        let short = self.short.take();
        if short.is_empty() {
            return None;
        }
        let omitted = omitted()?;
        let is_omitted = |fields: &[&str]| fields.iter().any(|field| omitted.contains(*field));
        short.into_iter().find(|(_, fields)| !is_omitted(fields)).map(|(name, _)| name)
    }

    fn note_gap_if(&self, has_gap: bool) {
        self.has_gap.update(|had_gap| had_gap || has_gap);
    }

    /// Notes that a type decodes itself from a `T`. With `from` or `transparent`, it may have more than that.
    fn note_decoding<T>(&self) {
        self.note_gap_if(self.next_size.take() > size_of::<T>());
    }

    fn add_converted(&self, generated: &'static str, count: usize) {
        let mut converted = self.converted.borrow_mut();
        // A name with two addresses gets two entries, which add up.
        match converted.iter_mut().find(|(known, _)| std::ptr::eq(*known, generated)) {
            Some((_, total)) => *total += count,
            None => converted.push((generated, count)),
        }
    }

    /// How many values of the struct `name` were read by a function; none if it was not watched.
    fn converted_of(&self, name: &str) -> Option<usize> {
        let converted = self.converted.borrow();
        let own = converted.iter().filter(|(generated, _)| deriving_type(generated) == Some(name));
        own.map(|(_, count)| *count).reduce(usize::saturating_add)
    }
}

struct Probe<T>(Found, T);

/// What serde tells of a struct. Its `fields` include aliases, and a tuple struct has none.
#[derive(Clone, Copy)]
struct Shape {
    name: &'static str,
    fields: &'static [&'static str],
    len: usize,
}

impl<'de, T: Deserialize<'de>> Deserialize<'de> for Probe<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let found = Found::default();
        let value = Watched(PhantomData::<T>, &found).deserialize(deserializer)?;
        Ok(Self(found, value))
    }
}

/// A deserializer, a seed or the access to an enum, whose nested values are watched too.
struct Watched<'a, T>(T, &'a Found);

struct WatchedVisitor<'a, V> {
    visitor: V,
    found: &'a Found,
    /// None unless the value is a struct.
    shape: Option<Shape>,
}

/// The access to a sequence or a map, which adds up the values that it decodes.
struct Values<'a, A> {
    access: A,
    found: &'a Found,
    count: usize,
    bytes: usize,
    /// An adjacently tagged enum is decoded as a struct, but has the size of its largest variant.
    has_tag: bool,
}

impl<'a, V> WatchedVisitor<'a, V> {
    fn new(visitor: V, found: &'a Found) -> Self {
        Self { visitor, found, shape: None }
    }

    fn of_struct(visitor: V, found: &'a Found, shape: Shape) -> Self {
        found.add_converted(type_name::<V>(), 0);
        Self { visitor, found, shape: is_derived::<V>().then_some(shape) }
    }
}

impl<'a, A> Values<'a, A> {
    fn new(access: A, found: &'a Found) -> Self {
        Self { access, found, count: 0, bytes: 0, has_tag: false }
    }

    fn add<T>(&mut self) {
        self.count += 1;
        self.has_tag |= type_name::<T>().ends_with("::__Field");
        self.bytes = self.bytes.saturating_add(size_of::<T>());
    }

    fn compare_with<T>(&self, shape: Option<Shape>) {
        self.found.note_gap_if(shape.is_some() && (self.has_tag || self.bytes != size_of::<T>()));
        if let Some(Shape { name, fields, len }) = shape
            && !self.has_tag
            && (len == self.count || !fields.is_empty())
            && self.bytes.next_multiple_of(align_of::<T>()) < size_of::<T>()
        {
            let short = (name, if len == self.count { &[][..] } else { fields });
            let mut found = self.found.short.borrow_mut();
            if !found.contains(&short) {
                found.push(short);
            }
        }
    }
}

macro_rules! forward_deserialize {
    ($($method:ident($($argument:ident: $type:ty),*))*) => {$(
        fn $method<V: Visitor<'de>>(self, $($argument: $type,)* visitor: V) -> Result<V::Value, D::Error> {
            self.1.note_decoding::<V::Value>();
            self.0.$method($($argument,)* WatchedVisitor::new(visitor, self.1))
        }
    )*};
}

/// For values that contain no others.
macro_rules! forward_plain {
    ($($method:ident)*) => {$(
        fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, D::Error> {
            self.1.note_decoding::<V::Value>();
            self.0.$method(visitor)
        }
    )*};
}

impl<'de, D: Deserializer<'de>> Deserializer<'de> for Watched<'_, D> {
    type Error = D::Error;

    forward_plain! {
        deserialize_bool deserialize_i8 deserialize_i16 deserialize_i32 deserialize_i64
        deserialize_i128 deserialize_u8 deserialize_u16 deserialize_u32 deserialize_u64 deserialize_u128
        deserialize_f32 deserialize_f64 deserialize_char deserialize_str deserialize_string deserialize_bytes
        deserialize_byte_buf deserialize_unit deserialize_identifier deserialize_ignored_any
    }

    forward_deserialize! {
        deserialize_option() deserialize_seq() deserialize_tuple(len: usize)
        deserialize_unit_struct(name: &'static str) deserialize_newtype_struct(name: &'static str)
        deserialize_enum(name: &'static str, variants: &'static [&'static str])
    }

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, D::Error> {
        self.1
            .has_unwatched
            .update(|had_unwatched| had_unwatched || type_name::<V>().contains("ContentVisitor"));
        self.1.note_decoding::<V::Value>();
        self.0.deserialize_any(visitor)
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, D::Error> {
        self.1.note_decoding::<V::Value>();
        // A derive asks for a map only if the struct has a field with `flatten`.
        self.1.note_gap_if(is_derived::<V>());
        self.0.deserialize_map(WatchedVisitor::new(visitor, self.1))
    }

    fn deserialize_tuple_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        len: usize,
        visitor: V,
    ) -> Result<V::Value, D::Error> {
        self.1.note_decoding::<V::Value>();
        let visitor = WatchedVisitor::of_struct(visitor, self.1, Shape { name, fields: &[], len });
        self.0.deserialize_tuple_struct(name, len, visitor)
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, D::Error> {
        self.1.note_decoding::<V::Value>();
        let visitor =
            WatchedVisitor::of_struct(visitor, self.1, Shape { name, fields, len: fields.len() });
        self.0.deserialize_struct(name, fields, visitor)
    }

    fn is_human_readable(&self) -> bool {
        self.0.is_human_readable()
    }
}

macro_rules! forward_visit {
    ($($method:ident($($value:ident: $type:ty)?))*) => {$(
        fn $method<E: Error>(self $(, $value: $type)?) -> Result<V::Value, E> {
            self.visitor.$method($($value)?)
        }
    )*};
}

impl<'de, V: Visitor<'de>> Visitor<'de> for WatchedVisitor<'_, V> {
    type Value = V::Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.visitor.expecting(f)
    }

    // A format may show a sequence as bytes, and a variant as its name or its number.
    forward_visit! {
        visit_none() visit_unit() visit_u64(value: u64) visit_str(value: &str) visit_bytes(value: &[u8])
    }

    fn visit_some<D: Deserializer<'de>>(self, inner: D) -> Result<V::Value, D::Error> {
        self.visitor.visit_some(Watched(inner, self.found))
    }

    fn visit_newtype_struct<D: Deserializer<'de>>(self, inner: D) -> Result<V::Value, D::Error> {
        self.found.next_size.set(size_of::<V::Value>());
        self.visitor.visit_newtype_struct(Watched(inner, self.found))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, access: A) -> Result<V::Value, A::Error> {
        let mut values = Values::new(access, self.found);
        self.visitor.visit_seq(&mut values).inspect(|_| values.compare_with::<V::Value>(self.shape))
    }

    fn visit_map<A: MapAccess<'de>>(self, access: A) -> Result<V::Value, A::Error> {
        let mut values = Values::new(access, self.found);
        self.visitor.visit_map(&mut values).inspect(|_| values.compare_with::<V::Value>(self.shape))
    }

    fn visit_enum<A: EnumAccess<'de>>(self, access: A) -> Result<V::Value, A::Error> {
        // A larger enum has data in one of its variants.
        self.found.note_gap_if(size_of::<V::Value>() > 1);
        self.visitor.visit_enum(Watched(access, self.found))
    }
}

impl<'de, S: DeserializeSeed<'de>> DeserializeSeed<'de> for Watched<'_, S> {
    type Value = S::Value;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<S::Value, D::Error> {
        let name = type_name::<S::Value>();
        if is_wrapper(name, "::__DeserializeWith") {
            self.1.add_converted(name, 1);
            self.1.has_gap.set(true);
        }
        self.1.next_size.set(size_of::<S::Value>());
        self.0.deserialize(Watched(deserializer, self.1))
    }
}

impl<'de, A: SeqAccess<'de>> SeqAccess<'de> for Values<'_, A> {
    type Error = A::Error;

    fn next_element_seed<S: DeserializeSeed<'de>>(
        &mut self,
        seed: S,
    ) -> Result<Option<S::Value>, A::Error> {
        let value = self.access.next_element_seed(Watched(seed, self.found))?;
        Ok(value.inspect(|_| self.add::<S::Value>()))
    }

    fn size_hint(&self) -> Option<usize> {
        self.access.size_hint()
    }
}

impl<'de, A: MapAccess<'de>> MapAccess<'de> for Values<'_, A> {
    type Error = A::Error;

    fn next_key_seed<S: DeserializeSeed<'de>>(
        &mut self,
        seed: S,
    ) -> Result<Option<S::Value>, A::Error> {
        self.access.next_key_seed(Watched(seed, self.found))
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value, A::Error> {
        self.add::<S::Value>();
        self.access.next_value_seed(Watched(seed, self.found))
    }

    fn size_hint(&self) -> Option<usize> {
        self.access.size_hint()
    }
}

impl<'a, 'de, A: EnumAccess<'de>> EnumAccess<'de> for Watched<'a, A> {
    type Error = A::Error;
    type Variant = Watched<'a, A::Variant>;

    fn variant_seed<S: DeserializeSeed<'de>>(
        self,
        seed: S,
    ) -> Result<(S::Value, Self::Variant), A::Error> {
        self.0.variant_seed(seed).map(|(name, variant)| (name, Watched(variant, self.1)))
    }
}

impl<'de, A: VariantAccess<'de>> VariantAccess<'de> for Watched<'_, A> {
    type Error = A::Error;

    fn unit_variant(self) -> Result<(), A::Error> {
        self.0.unit_variant()
    }

    fn newtype_variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<S::Value, A::Error> {
        self.0.newtype_variant_seed(Watched(seed, self.1))
    }

    fn tuple_variant<V: Visitor<'de>>(self, len: usize, visitor: V) -> Result<V::Value, A::Error> {
        self.1.has_gap.set(true);
        self.0.tuple_variant(len, WatchedVisitor::new(visitor, self.1))
    }

    fn struct_variant<V: Visitor<'de>>(
        self,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, A::Error> {
        self.1.add_converted(type_name::<V>(), 0);
        self.1.has_gap.set(true);
        self.0.struct_variant(fields, WatchedVisitor::new(visitor, self.1))
    }
}
