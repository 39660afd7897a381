//! What a release would misread of the types of another one, held against what the formats really decode.

#![forbid(unsafe_code)]
#![allow(dead_code, reason = "most types are only traced")]

mod changes;
mod declared;
mod fuzz;
mod lists;
mod tracing;

use catga::MessagePack;
use catga_vocabulary::{DecodeError, EncodeError, Format, Shape, Wire};
use serde::Serialize;
use serde::de::DeserializeOwned;

struct Json;

impl Format for Json {
    const NAME: &'static str = "json";

    fn encode<T: Serialize + ?Sized>(value: &T, out: &mut Vec<u8>) -> Result<(), EncodeError> {
        serde_json::to_writer(out, value).map_err(EncodeError::new)
    }

    fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, DecodeError> {
        serde_json::from_slice(bytes).map_err(DecodeError::new)
    }
}

/// Derives serde's traits for each item.
macro_rules! wire {
    ($($item:item)*) => { $(#[derive(serde::Serialize, serde::Deserialize)] $item)* };
}
pub(crate) use wire;

fn shape<T: Wire>() -> Shape {
    Shape::of::<MessagePack, T>()
}

fn encoded<F: Format>(value: &impl Serialize) -> Vec<u8> {
    let mut bytes = Vec::new();
    F::encode(value, &mut bytes).expect("the format can write it");
    bytes
}

/// The shape as a later release gets it from the journal.
fn stored(shape: &Shape) -> Shape {
    MessagePack::decode(&encoded::<MessagePack>(shape)).expect("a stored shape is readable")
}

/// Each difference as its kind and its path.
fn differences(reader: &Shape, written: &Shape, retired: &[&str]) -> Vec<String> {
    let found = reader.differences(&stored(written), retired);
    found.iter().map(|it| format!("{:?} {}", it.kind, it.path).trim().to_owned()).collect()
}
