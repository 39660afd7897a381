//! Compares the reader with `rmp_serde`, which writes the payloads.

use std::fmt::Debug;

use catga_fuzz::Choices;
use serde::de::{DeserializeOwned, IgnoredAny};
use serde::{Deserialize, Serialize};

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
    check::<rmpv::Value>(bytes);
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
fn nesting_is_limited_as_by_rmp_serde() {
    for depth in DEPTH_MAX - 3..=DEPTH_MAX {
        check::<Pair>(&[b"\x81\xa1c".to_vec(), vec![0x91; depth], vec![0]].concat());
    }
}
