//! Serializes a field as text: `#[serde(with = "catga::text")]`.
//!
//! With `tag`, `flatten` or `untagged`, serde reads values through a buffer that does not support 128-bit
//! integers. An event, a reply or an error with such a value could not be read back, so it is rejected before it
//! is recorded. This attribute makes it readable:
//!
//! ```
//! # use catga::prelude::*;
//! #[derive(Serialize, Deserialize)]
//! #[serde(tag = "by")]
//! enum Payment {
//!     Card {
//!         #[serde(with = "catga::text")]
//!         token: u128,
//!     },
//!     Cash,
//! }
//! ```
//!
//! It supports fields with a single value: numbers, addresses, times, ids, and options of them. Fields that were
//! recorded without the attribute can still be read.
//!
//! # Events that cannot be read
//!
//! If a stream already has such an event, its aggregate cannot be loaded. Increase the version of the event, and
//! read the old one with a [past schema](derive@crate::Past) without `tag` and `flatten`:
//!
//! ```
//! # use catga::prelude::*;
//! use catga::Past;
//!
//! #[derive(Event, Serialize, Deserialize)]
//! #[event(name = "login.seen", version = 2, stream = Login, key = user, past = SeenV1)]
//! struct Seen {
//!     user: String,
//!     #[serde(flatten)]
//!     origin: Origin,
//! }
//!
//! #[derive(Serialize, Deserialize)]
//! struct Origin {
//!     #[serde(with = "catga::text")]
//!     device: u128,
//! }
//!
//! /// The same fields in one struct.
//! #[derive(Past, Deserialize)]
//! #[past(name = "login.seen", version = 1)]
//! struct SeenV1 {
//!     user: String,
//!     device: u128,
//! }
//!
//! impl From<SeenV1> for Seen {
//!     fn from(SeenV1 { user, device }: SeenV1) -> Self {
//!         Self { user, origin: Origin { device } }
//!     }
//! }
//! # #[derive(Clone)]
//! # struct Login;
//! # #[aggregate(name = "login")]
//! # impl Login {
//! #     fn seen(_event: &Seen) -> Self { Self }
//! # }
//! ```

mod reader;
mod writer;

use catga_vocabulary::Format;
use rmpv::Value;
use serde::de::{DeserializeOwned, Error as _};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use self::reader::TextReader;
use self::writer::TextWriter;
use crate::MessagePack;

/// Serializes `value` as text, and `None` as none.
///
/// # Errors
/// When the value has several parts, such as a list.
pub fn serialize<T: Serialize + ?Sized, S: Serializer>(
    value: &T,
    serializer: S,
) -> Result<S::Ok, S::Error> {
    value.serialize(TextWriter(serializer))
}

/// Deserializes a value that was written by [`serialize`], or without this attribute.
///
/// # Errors
/// When it is not a valid `T`.
pub fn deserialize<'de, T: DeserializeOwned, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<T, D::Error> {
    let value = Value::deserialize(deserializer)?;
    if let Some(text) = value.as_str() {
        return T::deserialize(TextReader::<D::Error>::new(text));
    }
    let mut bytes = Vec::new();
    rmpv::encode::write_value(&mut bytes, &value).map_err(D::Error::custom)?;
    MessagePack::decode(&bytes).map_err(D::Error::custom)
}

#[cfg(test)]
mod tests {
    use std::fmt::Debug;
    use std::net::{IpAddr, SocketAddr};

    use catga_vocabulary::{Timestamp, read_back};
    use uuid::Uuid;

    use super::*;

    #[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
    struct Id(Uuid);

    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Field<T: Serialize + DeserializeOwned> {
        #[serde(with = "crate::text")]
        value: T,
    }

    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Flat<T: Serialize + DeserializeOwned> {
        #[serde(flatten, bound = "")]
        field: Field<T>,
    }

    /// The same field without the attribute.
    #[derive(Serialize)]
    struct Plain<'a, T> {
        value: &'a T,
    }

    fn check<T>(value: T, text: &str)
    where
        T: Clone + Debug + PartialEq + Serialize + DeserializeOwned,
    {
        for value in [Some(value.clone()), None] {
            let flat = Flat { field: Field { value } };
            let read = read_back::<MessagePack, _>(&flat).expect("it can be read again");
            assert_eq!(read.value, flat);
            assert_ne!(read.bytes[0], b'{', "the fallback to JSON is not needed");
        }
        let field = Field { value: value.clone() };
        let json = serde_json::json!({ "value": text });
        assert_eq!(serde_json::to_value(&field).expect("JSON"), json);
        assert_eq!(serde_json::from_value::<Field<T>>(json).expect("JSON"), field);
        let plain = rmp_serde::to_vec_named(&Plain { value: &value }).expect("MessagePack");
        let read = MessagePack::decode::<Flat<T>>(&plain);
        assert_eq!(read, Ok(Flat { field }), "recorded without the attribute");
    }

    #[test]
    fn single_values_round_trip_within_flattened_fields() {
        let ip: IpAddr = "10.0.0.1".parse().expect("an address");
        let socket: SocketAddr = "[::1]:80".parse().expect("an address");
        check(ip, "10.0.0.1");
        check(socket, "[::1]:80");
        check(u128::MAX, "340282366920938463463374607431768211455");
        check(i128::MIN, "-170141183460469231731687303715884105728");
        check(-7_i64, "-7");
        check(1.5_f64, "1.5");
        check(true, "true");
        check('x', "x");
        check("a text".to_owned(), "a text");
        check(Timestamp::from_millis(1_795_253_400_120), "2026-11-21T09:30:00.120Z");
        check(Id(Uuid::from_u128(7)), "00000000-0000-0000-0000-000000000007");
    }

    #[test]
    fn lists_and_invalid_texts_are_rejected() {
        let error = read_back::<MessagePack, _>(&Field { value: vec![1, 2] }).expect_err("a list");
        assert!(error.to_string().contains("`catga::text` supports only single values"), "{error}");
        let wrong = serde_json::from_str::<Field<u128>>(r#"{"value": "many"}"#);
        let error = wrong.expect_err("not a number").to_string();
        assert!(error.contains("`many`"), "{error}");
    }
}
