//! Hashes the order within a command, which [`Format::digest`](catga_core::Format::digest) ignores.
//!
//! An encoded payload does not say whether a sequence is a tuple or a `HashSet`, so these hashes are made from the
//! value. They are stored, and must never change. Like the digest, they ignore what a release may change without
//! changing the payload's meaning: the width of numbers, the order of fields and variants, `Option` and newtypes.

use std::any::type_name;
use std::fmt::Display;

use prost::Message;
use serde::Serialize;
use serde::ser::{self, Serializer};
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// Tells apart the values that have one digest.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub(crate) struct PayloadOrder {
    /// See [`tuple_order`].
    #[prost(fixed64, tag = "1")]
    pub(crate) tuples: u64,
    /// Also depends on the order of lists. That proves less, since a program may collect a list from a `HashSet`.
    #[prost(fixed64, tag = "2")]
    pub(crate) lists: u64,
}

impl PayloadOrder {
    pub(crate) fn of<T: Serialize>(value: &T) -> Self {
        Self { tuples: tuple_order(value), lists: value.serialize(Pass::Lists).unwrap_or(0) }
    }
}

/// A hash that depends on the order within tuples, arrays and lists of bytes; zero if `value` has none.
pub(crate) fn tuple_order<T: Serialize>(value: &T) -> u64 {
    match value.serialize(Pass::Search) {
        Ok(_) => 0,
        Err(Stop) => value.serialize(Pass::Tuples).unwrap_or(0),
    }
}

/// As [`tuple_order`], and it depends on the order of lists too. Both are equal for a value without a list.
pub(crate) fn list_order<T: Serialize>(value: &T) -> u64 {
    match value.serialize(Pass::SearchLists) {
        Ok(_) => 0,
        Err(Stop) => value.serialize(Pass::Lists).unwrap_or(0),
    }
}

/// True if `value` has a `Some` of nothing, such as `Some(None)`, which a payload does not tell from `None`.
pub(crate) fn has_empty_some<T: Serialize>(value: &T) -> bool {
    value.serialize(Pass::SearchEmptySome).is_err()
}

/// True if two values of [`tuple_order`] prove that their payloads differ. Earlier builds have recorded zero.
pub(crate) const fn tuples_differ(one: u64, other: u64) -> bool {
    one != other && one != 0 && other != 0
}

/// One walk over a value.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Pass {
    /// Hashes nothing, and stops at the first tuple. Most commands have none.
    Search,
    /// The same, and it stops at a list too.
    SearchLists,
    /// Hashes nothing, and stops only at a `Some` whose value gives [`NOTHING`].
    SearchEmptySome,
    Tuples,
    Lists,
}

/// The search has succeeded, or the value cannot be serialized.
#[derive(Debug)]
struct Stop;

catga_core::format_by!(Display for Stop, |_, f| f.write_str("the walk over the value has stopped"));

impl std::error::Error for Stop {}

impl ser::Error for Stop {
    fn custom<T: Display>(_: T) -> Self {
        Self
    }
}

// The seeds of the kinds of values.
const NOTHING: u64 = 1;
const INTEGER: u64 = 2;
const FLOAT: u64 = 3;
const TEXT: u64 = 4;
const COMPOUND: u64 = 5;

impl Pass {
    #[inline]
    const fn is_search(self) -> bool {
        !matches!(self, Self::Tuples | Self::Lists)
    }

    #[inline]
    fn hash(self, seed: u64, bytes: &[u8]) -> u64 {
        if self.is_search() { 0 } else { xxh3_64_with_seed(bytes, seed) }
    }

    #[inline]
    fn pair(self, left: u64, right: u64) -> u64 {
        self.hash(left, &right.to_le_bytes())
    }

    #[inline]
    fn named(self, name: &str, value: u64) -> u64 {
        self.pair(self.hash(TEXT, name.as_bytes()), value)
    }

    const fn unordered(self, variant: &'static str) -> Compound {
        Compound { pass: self, variant, is_ordered: false, hash: 0, key: 0 }
    }

    fn tuple(self, variant: &'static str, len: usize) -> Result<Compound, Stop> {
        if matches!(self, Self::Search | Self::SearchLists) && len > 1 {
            return Err(Stop);
        }
        Ok(Compound { is_ordered: len > 1, ..self.unordered(variant) })
    }
}

/// Hashes the elements of a sequence, a tuple, a map or a struct.
struct Compound {
    pass: Pass,
    /// The name of the variant, if it is one of an enum.
    variant: &'static str,
    is_ordered: bool,
    hash: u64,
    /// The hash of the last key of a map.
    key: u64,
}

impl Compound {
    #[inline]
    fn add(&mut self, element: u64) {
        self.hash = match self.is_ordered {
            true => self.pass.pair(self.hash, element),
            false => self.hash.wrapping_add(element),
        };
    }

    #[inline]
    fn finish(self) -> Result<u64, Stop> {
        Ok(self.pass.named(self.variant, self.pass.pair(COMPOUND, self.hash)))
    }
}

/// True for the collections that keep the order in which a program fills them. Serde shows a set as a sequence too, so
/// only the name of the type tells them apart. Any other collection counts as a set, as it does for the digest.
fn is_list<Collection>() -> bool {
    let name = type_name::<Collection>();
    name.starts_with("&alloc::vec::Vec<")
        || name.starts_with("&[")
        || name.starts_with("&alloc::collections::vec_deque::VecDeque<")
}

macro_rules! integers {
    ($($method:ident($type:ty))*) => {$(
        #[inline]
        fn $method(self, value: $type) -> Result<u64, Stop> {
            self.serialize_i128(value.into())
        }
    )*};
}

impl Serializer for Pass {
    type Ok = u64;
    type Error = Stop;
    type SerializeSeq = Compound;
    type SerializeTuple = Compound;
    type SerializeTupleStruct = Compound;
    type SerializeTupleVariant = Compound;
    type SerializeMap = Compound;
    type SerializeStruct = Compound;
    type SerializeStructVariant = Compound;

    integers! {
        serialize_bool(bool) serialize_i8(i8) serialize_i16(i16) serialize_i32(i32) serialize_i64(i64)
        serialize_u8(u8) serialize_u16(u16) serialize_u32(u32) serialize_u64(u64)
    }

    #[inline]
    fn serialize_i128(self, value: i128) -> Result<u64, Stop> {
        Ok(self.hash(INTEGER, &value.to_le_bytes()))
    }

    fn serialize_u128(self, value: u128) -> Result<u64, Stop> {
        Ok(self.hash(INTEGER, &value.to_le_bytes()))
    }

    fn serialize_f32(self, value: f32) -> Result<u64, Stop> {
        self.serialize_f64(value.into())
    }

    fn serialize_f64(self, value: f64) -> Result<u64, Stop> {
        Ok(self.hash(FLOAT, &value.to_le_bytes()))
    }

    fn serialize_char(self, value: char) -> Result<u64, Stop> {
        self.serialize_str(value.encode_utf8(&mut [0; 4]))
    }

    #[inline]
    fn serialize_str(self, value: &str) -> Result<u64, Stop> {
        self.serialize_bytes(value.as_bytes())
    }

    fn collect_str<T: Display + ?Sized>(self, value: &T) -> Result<u64, Stop> {
        if self.is_search() { Ok(0) } else { self.serialize_str(&value.to_string()) }
    }

    #[inline]
    fn serialize_bytes(self, value: &[u8]) -> Result<u64, Stop> {
        Ok(self.hash(TEXT, value))
    }

    fn serialize_none(self) -> Result<u64, Stop> {
        self.serialize_unit()
    }

    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Result<u64, Stop> {
        match value.serialize(self)? {
            NOTHING if self == Self::SearchEmptySome => Err(Stop),
            hash => Ok(hash),
        }
    }

    fn serialize_unit(self) -> Result<u64, Stop> {
        Ok(if self == Self::SearchEmptySome { NOTHING } else { self.hash(NOTHING, &[]) })
    }

    fn serialize_unit_struct(self, _: &'static str) -> Result<u64, Stop> {
        self.serialize_unit()
    }

    fn serialize_unit_variant(
        self,
        _: &'static str,
        _: u32,
        variant: &'static str,
    ) -> Result<u64, Stop> {
        self.serialize_str(variant)
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(
        self,
        _: &'static str,
        value: &T,
    ) -> Result<u64, Stop> {
        value.serialize(self)
    }

    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        _: &'static str,
        _: u32,
        variant: &'static str,
        value: &T,
    ) -> Result<u64, Stop> {
        Ok(self.named(variant, value.serialize(self)?))
    }

    fn serialize_seq(self, _: Option<usize>) -> Result<Compound, Stop> {
        Ok(self.unordered(""))
    }

    fn collect_seq<I: IntoIterator<Item: Serialize>>(self, items: I) -> Result<u64, Stop> {
        let items = items.into_iter();
        let has_lists = matches!(self, Self::Lists | Self::SearchLists);
        let is_ordered = (has_lists || type_name::<I::Item>() == "&u8") && is_list::<I>();
        let mut compound = self.tuple("", if is_ordered { items.size_hint().0 } else { 0 })?;
        for item in items {
            compound.add(item.serialize(self)?);
        }
        compound.finish()
    }

    fn serialize_tuple(self, len: usize) -> Result<Compound, Stop> {
        self.tuple("", len)
    }

    fn serialize_tuple_struct(self, _: &'static str, len: usize) -> Result<Compound, Stop> {
        self.tuple("", len)
    }

    fn serialize_tuple_variant(
        self,
        _: &'static str,
        _: u32,
        variant: &'static str,
        len: usize,
    ) -> Result<Compound, Stop> {
        self.tuple(variant, len)
    }

    fn serialize_map(self, _: Option<usize>) -> Result<Compound, Stop> {
        Ok(self.unordered(""))
    }

    fn serialize_struct(self, _: &'static str, _: usize) -> Result<Compound, Stop> {
        Ok(self.unordered(""))
    }

    fn serialize_struct_variant(
        self,
        _: &'static str,
        _: u32,
        variant: &'static str,
        _: usize,
    ) -> Result<Compound, Stop> {
        Ok(self.unordered(variant))
    }

    /// Like `MessagePack`, in which ids and addresses need no allocation.
    fn is_human_readable(&self) -> bool {
        false
    }
}

macro_rules! compounds {
    ($($trait:ident::$method:ident($($name:ident)?);)*) => {$(
        impl ser::$trait for Compound {
            type Ok = u64;
            type Error = Stop;

            #[inline]
            fn $method<T: Serialize + ?Sized>(
                &mut self,
                $($name: &'static str,)?
                element: &T,
            ) -> Result<(), Stop> {
                let element = element.serialize(self.pass)?;
                $(let element = self.pass.named($name, element);)?
                self.add(element);
                Ok(())
            }

            #[inline]
            fn end(self) -> Result<u64, Stop> {
                self.finish()
            }
        }
    )*};
}

compounds! {
    SerializeSeq::serialize_element();
    SerializeTuple::serialize_element();
    SerializeTupleStruct::serialize_field();
    SerializeTupleVariant::serialize_field();
    SerializeStruct::serialize_field(name);
    SerializeStructVariant::serialize_field(name);
}

impl ser::SerializeMap for Compound {
    type Ok = u64;
    type Error = Stop;

    fn serialize_key<T: Serialize + ?Sized>(&mut self, key: &T) -> Result<(), Stop> {
        self.key = key.serialize(self.pass)?;
        Ok(())
    }

    fn serialize_value<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), Stop> {
        self.add(self.pass.pair(self.key, value.serialize(self.pass)?));
        Ok(())
    }

    fn end(self) -> Result<u64, Stop> {
        self.finish()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::{HashMap, HashSet, VecDeque};

    use super::*;

    #[test]
    fn only_tuples_arrays_and_bytes_have_a_tuple_order() {
        assert!(tuples_differ(tuple_order(&("a", "b")), tuple_order(&("b", "a"))));
        assert!(tuples_differ(tuple_order(&[1.5, 2.5]), tuple_order(&[2.5, 1.5])));
        assert!(tuples_differ(tuple_order(&vec![1_u8, 2]), tuple_order(&vec![2_u8, 1])));
        assert_eq!(tuple_order(&vec![1, 2]), 0);
        assert_eq!(tuple_order(&HashSet::from([1_u8, 2])), 0);
    }

    #[test]
    fn lists_have_an_order_and_sets_and_maps_have_none() {
        let order = PayloadOrder::of(&vec![1, 2]);
        assert_ne!(order, PayloadOrder::of(&vec![2, 1]));
        assert_eq!(order, PayloadOrder::of(&VecDeque::from([1, 2])));
        assert_eq!(order, PayloadOrder::of(&Box::<[u64]>::from([1, 2])));
        let sets = || -> HashMap<u8, HashSet<_>> {
            (0..9).map(|key| (key, (0..key).map(|item| (key, item)).collect())).collect()
        };
        assert_eq!(PayloadOrder::of(&sets()), PayloadOrder::of(&sets()));
    }
}
