//! Reads a single MessagePack value with code that all visitors share.

use std::fmt;

use rmp_serde::decode::{Error, ReadRefReader};
use serde::Deserializer;
use serde::de::{Expected, Visitor};

pub(super) type Decoder<'de> = rmp_serde::Deserializer<ReadRefReader<'de, [u8]>>;

/// Its errors name what another visitor expects.
struct ScalarVisitor<'a>(&'a dyn Expected);

macro_rules! scalars {
    ($de:lifetime: $($variant:ident($($value:ident: $type:ty)?) = $visit:ident,)*) => {
        /// A recorded call of a visitor.
        pub(super) enum Scalar<$de> {
            $($variant($($type)?),)*
        }

        impl<$de> Scalar<$de> {
            /// Repeats the call.
            #[inline]
            pub(super) fn visit<V: Visitor<$de>>(self, visitor: V) -> Result<V::Value, Error> {
                match self {
                    $(Self::$variant($($value)?) => visitor.$visit($($value)?),)*
                }
            }
        }

        impl<$de> Visitor<$de> for ScalarVisitor<'_> {
            type Value = Scalar<$de>;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                Expected::fmt(self.0, f)
            }

            $(fn $visit<E>(self, $($value: $type)?) -> Result<Self::Value, E> {
                Ok(Scalar::$variant($($value)?))
            })*
        }
    };
}

scalars! { 'de:
    Text(value: &'de str) = visit_borrowed_str,
    Bytes(value: &'de [u8]) = visit_borrowed_bytes,
    Unit() = visit_unit,
    Bool(value: bool) = visit_bool,
    U8(value: u8) = visit_u8,
    U16(value: u16) = visit_u16,
    U32(value: u32) = visit_u32,
    U64(value: u64) = visit_u64,
    I8(value: i8) = visit_i8,
    I16(value: i16) = visit_i16,
    I32(value: i32) = visit_i32,
    I64(value: i64) = visit_i64,
    F32(value: f32) = visit_f32,
    F64(value: f64) = visit_f64,
}

impl<'de> Scalar<'de> {
    /// Fails for a map, an array or an extension.
    pub(super) fn read(decoder: &mut Decoder<'de>, expected: &dyn Expected) -> Result<Self, Error> {
        decoder.deserialize_any(ScalarVisitor(expected))
    }
}
