use std::fmt;
use std::hash::{BuildHasher, Hasher};

use foldhash::fast::FixedState;
use serde::Serialize;
use serde::ser::{self, Serializer};

use super::Inspection;
use crate::format::digest::mix;

/// The kind of a value in the data model of serde.
#[derive(Clone, Copy)]
enum Kind {
    Nothing = 1,
    Some,
    Unit,
    UnitStruct,
    Variant,
    Bool,
    I8,
    I16,
    I32,
    I64,
    I128,
    U8,
    U16,
    U32,
    U64,
    U128,
    F32,
    F64,
    Char,
    Text,
    Bytes,
    List,
    Tuple,
    Map,
    Struct,
}

#[derive(Clone, Copy)]
struct ValueHasher<'a>(Option<&'a Inspection>);

#[derive(Debug)]
pub(super) struct Unserializable;

crate::format_by!(Display for Unserializable, |_, f| f.write_str("the value cannot be serialized"));

impl std::error::Error for Unserializable {}

impl ser::Error for Unserializable {
    fn custom<T: fmt::Display>(_: T) -> Self {
        Self
    }
}

/// Hashes the elements of a sequence, map, tuple or struct.
struct CompoundHasher<'a> {
    inspection: Option<&'a Inspection>,
    kind: Kind,
    /// The hash of the type and the variant; zero if they have no name.
    variant: u64,
    hash: u64,
    count: u64,
    /// The hash of the last map key.
    key: u64,
    /// The last map key itself, if it is a string and the value is inspected.
    name: String,
}

impl<'a> CompoundHasher<'a> {
    const fn new(ValueHasher(inspection): ValueHasher<'a>, kind: Kind) -> Self {
        Self { inspection, kind, variant: 0, hash: 0, count: 0, key: 0, name: String::new() }
    }

    #[inline]
    fn named(hasher: ValueHasher<'a>, kind: Kind, name: &str, index: u32) -> Self {
        Self { variant: identity(name, index), ..Self::new(hasher, kind) }
    }

    #[inline]
    fn add_ordered(&mut self, element: u64) {
        self.hash = mix(self.hash, element);
        self.count += 1;
    }

    fn add_unordered(&mut self, element: u64) {
        self.hash = self.hash.wrapping_add(mix(element, 0));
        self.count += 1;
    }

    fn finish_collection(self) -> u64 {
        if let Some(inspection) = self.inspection {
            inspection.is_after_collection.set(true);
        }
        self.finish()
    }

    #[inline]
    fn finish(self) -> u64 {
        mix(mix(self.hash, self.count), self.variant ^ self.kind as u64)
    }
}

pub(super) fn hash<T: Serialize + ?Sized>(
    value: &T,
    inspection: Option<&Inspection>,
) -> Result<u64, Unserializable> {
    value.serialize(ValueHasher(inspection))
}

/// A third of the instructions of xxh3, and none for the name of a field. These hashes are never stored.
#[inline]
fn hash_bytes(bytes: &[u8]) -> u64 {
    let mut hasher = FixedState::default().build_hasher();
    hasher.write(bytes);
    hasher.finish()
}

/// Only the name of its type shows which variant of an `untagged` enum has a value.
#[inline]
fn identity(name: &str, variant: u32) -> u64 {
    let add = |hash: u64, byte: &u8| hash.wrapping_mul(0x0100_0000_01b3) ^ u64::from(*byte);
    name.as_bytes().iter().fold(u64::from(variant) + 1, add) << 8
}

/// Implements the methods for primitive types.
macro_rules! numbers {
    ($($method:ident($type:ty) = $kind:ident, $value:ident => $bits:expr;)*) => {$(
        #[inline]
        fn $method(self, $value: $type) -> Result<u64, Unserializable> {
            Ok(mix($bits, Kind::$kind as u64))
        }
    )*};
}

impl<'a> Serializer for ValueHasher<'a> {
    type Ok = u64;
    type Error = Unserializable;
    type SerializeSeq = CompoundHasher<'a>;
    type SerializeTuple = CompoundHasher<'a>;
    type SerializeTupleStruct = CompoundHasher<'a>;
    type SerializeTupleVariant = CompoundHasher<'a>;
    type SerializeMap = CompoundHasher<'a>;
    type SerializeStruct = CompoundHasher<'a>;
    type SerializeStructVariant = CompoundHasher<'a>;

    numbers! {
        serialize_bool(bool) = Bool, value => u64::from(value);
        serialize_i8(i8) = I8, value => value as u64;
        serialize_i16(i16) = I16, value => value as u64;
        serialize_i32(i32) = I32, value => value as u64;
        serialize_i64(i64) = I64, value => value as u64;
        serialize_i128(i128) = I128, value => mix(value as u64, (value >> 64) as u64);
        serialize_u8(u8) = U8, value => u64::from(value);
        serialize_u16(u16) = U16, value => u64::from(value);
        serialize_u32(u32) = U32, value => u64::from(value);
        serialize_u64(u64) = U64, value => value;
        serialize_u128(u128) = U128, value => mix(value as u64, (value >> 64) as u64);
        serialize_f32(f32) = F32, value => u64::from(value.to_bits());
        serialize_f64(f64) = F64, value => value.to_bits();
        serialize_char(char) = Char, value => u64::from(u32::from(value));
        serialize_bytes(&[u8]) = Bytes, value => hash_bytes(value);
    }

    #[inline]
    fn serialize_str(self, value: &str) -> Result<u64, Unserializable> {
        if let Some(inspection) = self.0
            && inspection.fields.is_some()
        {
            value.clone_into(&mut inspection.last_text.borrow_mut());
        }
        Ok(mix(hash_bytes(value.as_bytes()), Kind::Text as u64))
    }

    fn serialize_none(self) -> Result<u64, Unserializable> {
        if let Some(inspection) = self.0 {
            inspection.is_after_collection.set(true);
        }
        Ok(mix(0, Kind::Nothing as u64))
    }

    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Result<u64, Unserializable> {
        Ok(mix(hash(value, self.0)?, Kind::Some as u64))
    }

    fn serialize_unit(self) -> Result<u64, Unserializable> {
        Ok(mix(0, Kind::Unit as u64))
    }

    #[inline]
    fn serialize_unit_struct(self, name: &'static str) -> Result<u64, Unserializable> {
        Ok(mix(identity(name, 0), Kind::UnitStruct as u64))
    }

    #[inline]
    fn serialize_unit_variant(
        self,
        name: &'static str,
        index: u32,
        _: &'static str,
    ) -> Result<u64, Unserializable> {
        Ok(mix(identity(name, index), Kind::Variant as u64))
    }

    #[inline]
    fn serialize_newtype_struct<T: Serialize + ?Sized>(
        self,
        name: &'static str,
        value: &T,
    ) -> Result<u64, Unserializable> {
        Ok(mix(hash(value, self.0)?, identity(name, 0)))
    }

    #[inline]
    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        name: &'static str,
        index: u32,
        _: &'static str,
        value: &T,
    ) -> Result<u64, Unserializable> {
        Ok(mix(hash(value, self.0)?, identity(name, index) | Kind::Variant as u64))
    }

    fn serialize_seq(self, _: Option<usize>) -> Result<CompoundHasher<'a>, Unserializable> {
        Ok(CompoundHasher::new(self, Kind::List))
    }

    fn serialize_tuple(self, _: usize) -> Result<CompoundHasher<'a>, Unserializable> {
        Ok(CompoundHasher::new(self, Kind::Tuple))
    }

    #[inline]
    fn serialize_tuple_struct(
        self,
        name: &'static str,
        _: usize,
    ) -> Result<CompoundHasher<'a>, Unserializable> {
        Ok(CompoundHasher::named(self, Kind::Tuple, name, 0))
    }

    #[inline]
    fn serialize_tuple_variant(
        self,
        name: &'static str,
        index: u32,
        _: &'static str,
        _: usize,
    ) -> Result<CompoundHasher<'a>, Unserializable> {
        Ok(CompoundHasher::named(self, Kind::Tuple, name, index))
    }

    fn serialize_map(self, _: Option<usize>) -> Result<CompoundHasher<'a>, Unserializable> {
        Ok(CompoundHasher::new(self, Kind::Map))
    }

    #[inline]
    fn serialize_struct(
        self,
        name: &'static str,
        _: usize,
    ) -> Result<CompoundHasher<'a>, Unserializable> {
        Ok(CompoundHasher::named(self, Kind::Struct, name, 0))
    }

    #[inline]
    fn serialize_struct_variant(
        self,
        name: &'static str,
        index: u32,
        _: &'static str,
        _: usize,
    ) -> Result<CompoundHasher<'a>, Unserializable> {
        Ok(CompoundHasher::named(self, Kind::Struct, name, index))
    }

    /// Like `MessagePack`.
    fn is_human_readable(&self) -> bool {
        false
    }
}

impl ser::SerializeSeq for CompoundHasher<'_> {
    type Ok = u64;
    type Error = Unserializable;

    fn serialize_element<T: Serialize + ?Sized>(&mut self, item: &T) -> Result<(), Unserializable> {
        self.add_unordered(hash(item, self.inspection)?);
        Ok(())
    }

    fn end(self) -> Result<u64, Unserializable> {
        Ok(self.finish_collection())
    }
}

/// Implements the traits of tuples and structs, whose elements are ordered.
macro_rules! ordered {
    ($($trait:ident::$method:ident($($name:ident)?);)*) => {$(
        impl ser::$trait for CompoundHasher<'_> {
            type Ok = u64;
            type Error = Unserializable;

            #[inline]
            fn $method<T: Serialize + ?Sized>(
                &mut self,
                $($name: &'static str,)?
                element: &T,
            ) -> Result<(), Unserializable> {
                let element = hash(element, self.inspection)?;
                if let Some(inspection) = self.inspection {
                    inspection.add_element::<T>();
                    $(inspection.add_field($name, element);)?
                }
                $(let element = mix(element, hash_bytes($name.as_bytes()));)?
                self.add_ordered(element);
                Ok(())
            }

            $(
                #[inline]
                fn skip_field(&mut self, $name: &'static str) -> Result<(), Unserializable> {
                    if let Some(inspection) = self.inspection {
                        inspection.omitted.borrow_mut().insert($name);
                    }
                    Ok(())
                }
            )?

            #[inline]
            fn end(self) -> Result<u64, Unserializable> {
                Ok(self.finish())
            }
        }
    )*};
}

ordered! {
    SerializeTuple::serialize_element();
    SerializeTupleStruct::serialize_field();
    SerializeTupleVariant::serialize_field();
    SerializeStruct::serialize_field(name);
    SerializeStructVariant::serialize_field(name);
}

impl ser::SerializeMap for CompoundHasher<'_> {
    type Ok = u64;
    type Error = Unserializable;

    fn serialize_key<T: Serialize + ?Sized>(&mut self, key: &T) -> Result<(), Unserializable> {
        self.key = hash(key, self.inspection)?;
        if let Some(inspection) = self.inspection {
            self.name = inspection.last_text.take();
        }
        Ok(())
    }

    fn serialize_value<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), Unserializable> {
        let value = hash(value, self.inspection)?;
        if let Some(inspection) = self.inspection {
            inspection.add_field(&self.name, value);
        }
        self.add_unordered(mix(self.key, value));
        Ok(())
    }

    fn end(self) -> Result<u64, Unserializable> {
        Ok(self.finish_collection())
    }
}
