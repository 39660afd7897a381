//! Finds fields that a stored state lacks: those that serde skips, and those that a later release has added.
//!
//! Serde does not show such a field, but the struct is larger than the fields that it decodes. The compiler orders
//! fields so that a struct has padding only at its end. A small field that fits into that padding is not found.
//!
//! A field with `serialize_with` and no `deserialize_with` counts too: its function may round or mask the value.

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

use crate::format::value_hash::{converted_fields, omitted_fields};
use crate::{AlikeVariants, DecodeError, Format, StreamFormat};

/// Stands for the struct of a field that is converted when it is written, and not when it is read.
#[doc(hidden)]
pub const CONVERTED_ONE_WAY: &str = "serialize_with";

/// Names a struct within the `T` in `bytes` that has a field which the bytes lack, or gives the path of a type
/// whose variant they lack.
pub(crate) fn struct_with_skipped_field<F: Format, T: Serialize + DeserializeOwned>(
    bytes: &[u8],
) -> Option<&'static str> {
    if let Some(alike) = AlikeVariants::of::<T>() {
        return Some(alike.within);
    }
    decode_with_skipped_field::<F, T>(bytes).ok()?.1
}

/// Decodes a `T`, and names a struct in it that has a field which the bytes lack. Unlike [`struct_with_skipped_field`],
/// it leaves out the slow search for variants.
pub(crate) fn decode_with_skipped_field<F: Format, T: Serialize + DeserializeOwned>(
    bytes: &[u8],
) -> Result<(T, Option<&'static str>), DecodeError> {
    let Probe(found, value) = F::decode_stored::<Probe<T>>(bytes)?;
    let skipped = found.skipped(converted_fields(&value), &|| omitted_fields(&value));
    Ok((value, skipped))
}

/// Decodes a `T`, and gives it with the result of [`struct_with_skipped_field`].
pub(crate) fn read_with_skipped_field<F: StreamFormat, T: Serialize + DeserializeOwned>(
    bytes: &mut dyn Read,
) -> Result<(T, Option<&'static str>), DecodeError> {
    let _stored = crate::Decryption::allow_stored();
    let Probe(found, value) = F::decode_from::<Probe<T>>(bytes)?;
    let skipped = match AlikeVariants::of::<T>() {
        Some(alike) => Some(alike.within),
        None => found.skipped(converted_fields(&value), &|| omitted_fields(&value)),
    };
    Ok((value, skipped))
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
    /// For each watched struct, the number of values that a function of `deserialize_with` or `with` has read.
    converted: RefCell<BTreeMap<&'static str, usize>>,
    /// True if serde has buffered a value, as for `flatten` and `tag`.
    has_unwatched: Cell<bool>,
}

impl Found {
    fn skipped(
        &self,
        converted: BTreeMap<&'static str, usize>,
        omitted: &dyn Fn() -> Option<BTreeSet<&'static str>>,
    ) -> Option<&'static str> {
        let is_one_way = |(wrapper, written): (&'static str, usize)| {
            let read =
                deriving_type(wrapper).and_then(|it| self.converted.borrow().get(it).copied());
            read.is_some_and(|read| read == 0 || (read < written && !self.has_unwatched.get()))
        };
        if converted.into_iter().any(is_one_way) {
            return Some(CONVERTED_ONE_WAY);
        }
        let short = self.short.take();
        if short.is_empty() {
            return None;
        }
        let omitted = omitted()?;
        let is_omitted = |fields: &[&str]| fields.iter().any(|field| omitted.contains(*field));
        short.into_iter().find(|(_, fields)| !is_omitted(fields)).map(|(name, _)| name)
    }

    fn add_converted(&self, generated: &'static str, count: usize) {
        if let Some(name) = deriving_type(generated) {
            *self.converted.borrow_mut().entry(name).or_default() += count;
        }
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
        // A visitor that the program wrote may compute the other fields.
        let is_derived = type_name::<V>().contains("__Visitor");
        found.add_converted(type_name::<V>(), 0);
        Self { visitor, found, shape: is_derived.then_some(shape) }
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
            self.0.$method($($argument,)* WatchedVisitor::new(visitor, self.1))
        }
    )*};
}

/// For values that contain no others.
macro_rules! forward_plain {
    ($($method:ident)*) => {$(
        fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, D::Error> {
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
        deserialize_option() deserialize_seq() deserialize_map() deserialize_tuple(len: usize)
        deserialize_unit_struct(name: &'static str) deserialize_newtype_struct(name: &'static str)
        deserialize_enum(name: &'static str, variants: &'static [&'static str])
    }

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, D::Error> {
        self.1.has_unwatched.update(|it| it || type_name::<V>().contains("ContentVisitor"));
        self.0.deserialize_any(visitor)
    }

    fn deserialize_tuple_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        len: usize,
        visitor: V,
    ) -> Result<V::Value, D::Error> {
        let visitor = WatchedVisitor::of_struct(visitor, self.1, Shape { name, fields: &[], len });
        self.0.deserialize_tuple_struct(name, len, visitor)
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, D::Error> {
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
        self.visitor.visit_enum(Watched(access, self.found))
    }
}

impl<'de, S: DeserializeSeed<'de>> DeserializeSeed<'de> for Watched<'_, S> {
    type Value = S::Value;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<S::Value, D::Error> {
        let name = type_name::<S::Value>();
        if name.contains("::__DeserializeWith") {
            self.1.add_converted(name, 1);
        }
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
        self.0.tuple_variant(len, WatchedVisitor::new(visitor, self.1))
    }

    fn struct_variant<V: Visitor<'de>>(
        self,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, A::Error> {
        self.1.add_converted(type_name::<V>(), 0);
        self.0.struct_variant(fields, WatchedVisitor::new(visitor, self.1))
    }
}
