//! Lets a type read a sample, and collects the errors that it makes. Serde makes them without a context, so they go to
//! a thread-local variable.

use std::any::type_name;
use std::cell::RefCell;
use std::panic::{catch_unwind, resume_unwind};
use std::{fmt, slice};

use serde::de::value::StrDeserializer;
use serde::de::{
    DeserializeOwned, DeserializeSeed, EnumAccess, Error, Expected, MapAccess, SeqAccess,
    Unexpected, VariantAccess, Visitor,
};
use serde::{Deserializer, forward_to_deserialize_any};

use super::sample::{ANY_KEY, Kind, Sample};

/// Ends the recursion of an `untagged` enum that has itself as a variant.
const COMPLAINTS_MAX: usize = 200;

type Names = &'static [&'static str];

thread_local! {
    static CURRENT: RefCell<Reading> = RefCell::default();
}

/// One error of a type.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Complaint {
    /// At the hole it expects what this text describes.
    Wants(String),
    /// At the hole it expects the type with this Rust name, which has these parts.
    Offers(&'static str, Kind, Names),
    /// A field is missing.
    Lacks(&'static str),
    /// A list must not have this length.
    Length(usize),
    /// A text is none of these variants.
    Variants(Names),
    /// A key is none of these fields.
    Fields(Names),
    Misfit,
}

#[derive(Debug, Default)]
pub(super) struct Reading {
    pub(super) complaints: Vec<Complaint>,
    pub(super) is_accepted: bool,
    /// The Rust name of the last type that has taken any kind of value, as an `untagged` enum does.
    pub(super) buffered: &'static str,
}

pub(super) fn read<T: DeserializeOwned>(sample: &Sample) -> Reading {
    read_with(sample, |sample| T::deserialize(Feed(sample, type_name::<T>())).is_ok())
}

fn read_with(sample: &Sample, accepts: fn(&Sample) -> bool) -> Reading {
    let result = catch_unwind(|| accepts(sample));
    let reading = CURRENT.take();
    result.map_or_else(|_| Reading::default(), |is_accepted| Reading { is_accepted, ..reading })
}

impl Reading {
    /// The complaint that has ended it.
    pub(super) fn error(&self) -> Option<&Complaint> {
        if self.is_accepted { None } else { self.complaints.last() }
    }

    pub(super) fn has_reached_hole(&self) -> bool {
        self.complaints
            .iter()
            .any(|complaint| matches!(complaint, Complaint::Wants(_) | Complaint::Offers(..)))
    }

    /// True if the type has refused no part of the sample, but may want more.
    pub(super) fn fits(&self) -> bool {
        use Complaint::{Lacks, Length, Misfit};
        self.is_accepted
            || self.has_reached_hole()
            || matches!(self.complaints[..], [.., Lacks(_) | Length(_)] | [.., Lacks(_), Misfit])
    }
}

#[derive(Debug)]
struct Noted;

fn note(complaint: Complaint) -> Noted {
    let count = CURRENT.with_borrow_mut(|reading| {
        reading.complaints.push(complaint);
        reading.complaints.len()
    });
    if count > COMPLAINTS_MAX {
        resume_unwind(Box::new(()));
    }
    Noted
}

fn note_buffered(name: &'static str) {
    CURRENT.with_borrow_mut(|reading| reading.buffered = name);
}

impl Error for Noted {
    fn custom<T: fmt::Display>(_: T) -> Self {
        note(Complaint::Misfit)
    }

    fn invalid_type(found: Unexpected<'_>, expected: &dyn Expected) -> Self {
        if found != Unexpected::NewtypeStruct {
            return note(Complaint::Misfit);
        }
        // All unit variants are written alike.
        let text = Some(expected.to_string()).filter(|text| !text.starts_with("unit"));
        note(Complaint::Wants(text.unwrap_or_default()))
    }

    fn invalid_length(len: usize, _: &dyn Expected) -> Self {
        note(Complaint::Length(len))
    }

    fn unknown_variant(_: &str, variants: Names) -> Self {
        note(Complaint::Variants(variants))
    }

    fn unknown_field(_: &str, fields: Names) -> Self {
        note(Complaint::Fields(fields))
    }

    fn missing_field(field: &'static str) -> Self {
        note(Complaint::Lacks(field))
    }
}

crate::format_by!(Display for Noted, |_, f| f.write_str("the sample does not fit"));

impl std::error::Error for Noted {}

/// A sample, and the Rust name of the type that reads it.
struct Feed<'a>(&'a Sample, &'static str);

/// The parts of a sample that are not read yet.
struct Parts<'a>(slice::Iter<'a, (&'static str, Sample)>);

fn feed<'de, S: DeserializeSeed<'de>>(seed: S, sample: &Sample) -> Result<S::Value, Noted> {
    seed.deserialize(Feed(sample, type_name::<S::Value>()))
}

fn offer<T>(kind: Kind, names: Names) -> Result<T, Noted> {
    Err(note(Complaint::Offers(type_name::<T>(), kind, names)))
}

impl<'de> Deserializer<'de> for Feed<'_> {
    type Error = Noted;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Noted> {
        match self.0 {
            Sample::Hole(0) | Sample::Unit => visitor.visit_unit(),
            Sample::Hole(depth) => {
                note_buffered(self.1);
                visitor.visit_newtype_struct(Feed(&Sample::Hole(depth - 1), self.1))
            }
            Sample::Bool => visitor.visit_bool(true),
            Sample::Integer(number) => match u64::try_from(*number) {
                Ok(number) => visitor.visit_u64(number),
                Err(_) => visitor.visit_i64(*number),
            },
            Sample::Fraction => visitor.visit_f64(0.5),
            Sample::Text(text) => visitor.visit_str(text),
            Sample::Nested(Kind::Map, parts) => visitor.visit_map(Parts(parts.iter())),
            Sample::Nested(_, parts) => visitor.visit_seq(Parts(parts.iter())),
        }
    }

    /// A `Uuid` would also take a list, and the search would try each of its 16 bytes.
    fn deserialize_str<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Noted> {
        match self.0 {
            Sample::Nested(..) => Err(note(Complaint::Misfit)),
            _ => self.deserialize_any(visitor),
        }
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Noted> {
        match self.0 {
            Sample::Hole(_) => offer(Kind::Wrapper, &[ANY_KEY]),
            Sample::Unit => visitor.visit_none(),
            Sample::Nested(Kind::Wrapper, parts) => visitor.visit_some(Feed(&parts[0].1, self.1)),
            _ => Err(note(Complaint::Misfit)),
        }
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        visitor: V,
    ) -> Result<V::Value, Noted> {
        let inner = match self.0 {
            Sample::Hole(_) => return offer(Kind::Wrapper, &[ANY_KEY]),
            Sample::Nested(Kind::Wrapper, parts) => &parts[0].1,
            other => other,
        };
        visitor.visit_newtype_struct(Feed(inner, self.1))
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        fields: Names,
        visitor: V,
    ) -> Result<V::Value, Noted> {
        match self.0 {
            Sample::Hole(_) => offer(Kind::Map, fields),
            Sample::Nested(Kind::Map, parts) => visitor.visit_map(Parts(parts.iter())),
            _ => Err(note(Complaint::Misfit)),
        }
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _: &'static str,
        variants: Names,
        visitor: V,
    ) -> Result<V::Value, Noted> {
        let variant = match self.0 {
            Sample::Hole(_) => return offer(Kind::Map, variants),
            Sample::Text(name) => Some(Variant(name, &Sample::Unit)),
            Sample::Nested(Kind::Map, parts) => {
                parts.first().map(|(name, content)| Variant(name, content))
            }
            _ => None,
        };
        visitor.visit_enum(variant.ok_or_else(|| note(Complaint::Misfit))?)
    }

    forward_to_deserialize_any! {
        bool i8 i16 i32 i64 i128 u8 u16 u32 u64 u128 f32 f64 char string bytes byte_buf unit unit_struct
        seq tuple tuple_struct map identifier ignored_any
    }
}

impl<'de> SeqAccess<'de> for Parts<'_> {
    type Error = Noted;

    fn next_element_seed<S: DeserializeSeed<'de>>(
        &mut self,
        seed: S,
    ) -> Result<Option<S::Value>, Noted> {
        let Some((_, part)) = self.0.next() else { return Ok(None) };
        feed(seed, part).map(Some)
    }
}

impl<'de> MapAccess<'de> for Parts<'_> {
    type Error = Noted;

    fn next_key_seed<S: DeserializeSeed<'de>>(
        &mut self,
        seed: S,
    ) -> Result<Option<S::Value>, Noted> {
        let Some((name, _)) = self.0.as_slice().first() else { return Ok(None) };
        seed.deserialize(StrDeserializer::new(name)).map(Some)
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value, Noted> {
        feed(seed, self.0.next().map_or(&Sample::Unit, |(_, part)| part))
    }

    /// Reads the value first, and ends the map if its keys are no texts. So a hole is reached in any map.
    fn next_entry_seed<K: DeserializeSeed<'de>, S: DeserializeSeed<'de>>(
        &mut self,
        key: K,
        value: S,
    ) -> Result<Option<(K::Value, S::Value)>, Noted> {
        let Some((name, part)) = self.0.next() else { return Ok(None) };
        let value = feed(value, part)?;
        let count = CURRENT.with_borrow(|reading| reading.complaints.len());
        let key = key.deserialize(StrDeserializer::<Noted>::new(name)).ok();
        CURRENT.with_borrow_mut(|reading| reading.complaints.truncate(count));
        Ok(key.map(|key| (key, value)))
    }
}

/// The name and the content of a variant.
struct Variant<'a>(&'static str, &'a Sample);

impl<'de> EnumAccess<'de> for Variant<'_> {
    type Error = Noted;
    type Variant = Self;

    fn variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<(S::Value, Self), Noted> {
        Ok((seed.deserialize(StrDeserializer::<Noted>::new(self.0))?, self))
    }
}

impl<'de> VariantAccess<'de> for Variant<'_> {
    type Error = Noted;

    fn unit_variant(self) -> Result<(), Noted> {
        Ok(())
    }

    fn newtype_variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<S::Value, Noted> {
        feed(seed, self.1)
    }

    fn tuple_variant<V: Visitor<'de>>(self, _: usize, visitor: V) -> Result<V::Value, Noted> {
        Feed(self.1, type_name::<V::Value>()).deserialize_any(visitor)
    }

    fn struct_variant<V: Visitor<'de>>(self, fields: Names, visitor: V) -> Result<V::Value, Noted> {
        Feed(self.1, type_name::<V::Value>()).deserialize_struct("", fields, visitor)
    }
}
