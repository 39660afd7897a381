//! Compares the reader with `rmp_serde`, which writes the payloads.

use std::fmt::{self, Debug};

use catga_fuzz::Choices;
use rmpv::Value;
use serde::de::{
    DeserializeOwned, EnumAccess, IgnoredAny, MapAccess, SeqAccess, VariantAccess, Visitor,
};
use serde::{Deserialize, Deserializer, Serialize};

use super::reader::{DEPTH_MAX, Reader};

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
struct Pair {
    a: u8,
    b: i64,
}

#[derive(Debug, Serialize, Deserialize)]
struct Nothing;

#[derive(Debug, Serialize, Deserialize)]
enum Shape {
    Unit,
    Empty(Nothing),
    Optional(Option<Pair>),
    Wide(i128),
    Tuple(f32, bool),
    Struct { text: String, bytes: Vec<u8> },
}

/// Recurses without reading a byte.
#[derive(Debug, Serialize, Deserialize)]
struct Chain(Option<Box<Chain>>);

#[derive(Debug, Serialize, Deserialize)]
struct Tree(Vec<Tree>);

/// Describes the call that it gets.
struct Recorder;

macro_rules! records {
    ($($method:ident($($value:ident: $type:ty)?))+) => {
        $(fn $method<E>(self, $($value: $type)?) -> Result<String, E> {
            Ok(format!("{:?}", (stringify!($method), $($value)?)))
        })+
    };
}

impl<'de> Visitor<'de> for Recorder {
    type Value = String;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("any value")
    }

    records! {
        visit_unit() visit_none() visit_bool(it: bool) visit_f32(it: f32) visit_f64(it: f64)
        visit_u8(it: u8) visit_u16(it: u16) visit_u32(it: u32) visit_u64(it: u64) visit_u128(it: u128)
        visit_i8(it: i8) visit_i16(it: i16) visit_i32(it: i32) visit_i64(it: i64) visit_i128(it: i128)
        visit_borrowed_str(it: &'de str) visit_borrowed_bytes(it: &'de [u8])
    }

    fn visit_some<D: Deserializer<'de>>(self, inner: D) -> Result<String, D::Error> {
        Ok(format!("some {}", inner.deserialize_any(self)?))
    }

    fn visit_newtype_struct<D: Deserializer<'de>>(self, inner: D) -> Result<String, D::Error> {
        Ok(format!("newtype {}", inner.deserialize_any(self)?))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<String, A::Error> {
        let items = std::iter::from_fn(|| items.next_element::<Value>().transpose());
        Ok(format!("seq {:?}", items.collect::<Result<Vec<_>, _>>()?))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut entries: A) -> Result<String, A::Error> {
        let entries = std::iter::from_fn(|| entries.next_entry::<Value, Value>().transpose());
        Ok(format!("map {:?}", entries.collect::<Result<Vec<_>, _>>()?))
    }

    fn visit_enum<A: EnumAccess<'de>>(self, variants: A) -> Result<String, A::Error> {
        let (name, variant) = variants.variant::<Value>()?;
        variant.unit_variant().map(|()| format!("variant {name:?}"))
    }
}

fn check_methods(bytes: &[u8]) {
    macro_rules! compare {
        ($($method:ident($($argument:expr),*))+) => {$(
            let mut theirs = rmp_serde::Deserializer::from_read_ref(bytes);
            let expected = theirs.$method($($argument,)* Recorder).ok();
            let read = Reader::new(bytes).$method($($argument,)* Recorder).ok();
            assert_eq!(read, expected, "{} of {:x?}", stringify!($method), bytes);
        )+};
    }
    compare! {
        deserialize_any() deserialize_ignored_any() deserialize_identifier() deserialize_unit()
        deserialize_bool() deserialize_f32() deserialize_f64() deserialize_char()
        deserialize_u8() deserialize_u16() deserialize_u32() deserialize_u64() deserialize_u128()
        deserialize_i8() deserialize_i16() deserialize_i32() deserialize_i64() deserialize_i128()
        deserialize_str() deserialize_string() deserialize_bytes() deserialize_byte_buf()
        deserialize_option() deserialize_seq() deserialize_map() deserialize_tuple(2)
        deserialize_unit_struct("") deserialize_tuple_struct("", 2) deserialize_struct("", &[])
        deserialize_newtype_struct("") deserialize_newtype_struct(rmp_serde::MSGPACK_EXT_STRUCT_NAME)
        deserialize_enum("", &[])
    }
}

fn check<T: DeserializeOwned + Debug>(bytes: &[u8]) {
    let mut theirs = rmp_serde::Deserializer::from_read_ref(bytes);
    theirs.set_max_depth(DEPTH_MAX);
    let mut ours = Reader::new(bytes);
    // The number after the value shows where each has stopped.
    let expected =
        T::deserialize(&mut theirs).ok().map(|it| (it, i64::deserialize(&mut theirs).ok()));
    let read = T::deserialize(&mut ours).ok().map(|it| (it, i64::deserialize(&mut ours).ok()));
    assert_eq!(format!("{read:?}"), format!("{expected:?}"), "{bytes:x?}");
}

fn check_types(bytes: &[u8]) {
    check::<Value>(bytes);
    check::<IgnoredAny>(bytes);
    check::<Pair>(bytes);
    check::<Shape>(bytes);
    check::<Vec<u16>>(bytes);
    check::<u128>(bytes);
}

#[test]
fn payloads_are_read_as_by_rmp_serde() {
    catga_fuzz::target!(5_000, 100, |input: &[u8]| {
        check_types(input);
        let mut choices = Choices::new(input);
        let (number, text) = (choices.number() as i64, choices.text(40));
        let shapes = [
            Shape::Unit,
            Shape::Empty(Nothing),
            Shape::Optional(choices.flip().then_some(Pair { a: 200, b: number })),
            Shape::Wide(number.into()),
            Shape::Tuple(number as f32, choices.flip()),
            Shape::Struct { bytes: text.clone().into_bytes(), text },
        ];
        for shape in shapes {
            let mut payload = rmp_serde::to_vec_named(&shape).expect("MessagePack");
            check::<Shape>(&payload);
            choices.change(&mut payload);
            check::<Shape>(&payload);
        }
    });
}

#[test]
fn every_marker_is_read_as_by_rmp_serde() {
    for marker in 0..=u8::MAX {
        for length in [&[][..], &[3], &[0, 2], &[0, 0, 0, 2]] {
            for fields in [&b"\xa1b\x07\xa1a\x08"[..], b"\x01\x07\x00\x08", &[7; 18]] {
                let bytes = [&[0x81, marker][..], length, fields].concat();
                for end in 1..=bytes.len() {
                    check::<Pair>(&bytes[..end]);
                    check_types(&bytes[1..end]);
                }
            }
        }
    }
}

#[test]
fn every_method_makes_the_call_of_rmp_serde() {
    for marker in 0..=u8::MAX {
        for start in [&[][..], &[16], &[0, 1], &[0, 0, 0, 1], &[1, 0xc0], &[0xff]] {
            let bytes = [&[marker][..], start, &[7; 32]].concat();
            check_methods(&bytes);
            for variant in 0..6 {
                check::<Shape>(&[&[0x81, variant][..], &bytes[..]].concat());
            }
        }
    }
}

#[test]
fn binary_data_has_only_numbers() {
    let bytes = [0xc4, 1, 0];
    check::<Vec<Option<u8>>>(&bytes);
    check::<Vec<Shape>>(&bytes);
    check::<Vec<Chain>>(&bytes);
}

#[test]
fn nesting_is_limited_as_by_rmp_serde() {
    for depth in DEPTH_MAX - 3..=DEPTH_MAX {
        check::<Pair>(&[b"\x81\xa1c".to_vec(), vec![0x91; depth], vec![0]].concat());
        for leaf in [vec![0x90], vec![0xc4, 0], vec![0xd4, 1, 2]] {
            let bytes = [vec![0x91; depth], leaf].concat();
            check::<Tree>(&bytes);
            check::<IgnoredAny>(&bytes);
        }
    }
}
