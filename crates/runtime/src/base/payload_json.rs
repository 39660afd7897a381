//! Converts a stored payload to JSON without knowing its Rust type, so that operators can read events and commands.
//!
//! The format, MessagePack or JSON, is guessed from the bytes. The result is only for display: it does not always
//! convert back to the same payload.

use rmpv::Value as MsgPack;
use serde_json::{Map, Number, Value};
use uuid::{Uuid, Variant};

/// Converts a binary value of MessagePack.
type ShowBinary = fn(&[u8]) -> Value;

/// Decodes a MessagePack or JSON payload for display, without knowing its type.
///
/// These become strings of hexadecimal digits: binary values, payloads of any other format, and 128-bit integers in
/// MessagePack, which are stored as 16 bytes. An integer in JSON that needs more than 64 bits becomes a string.
///
/// A payload that is a single digit is valid in both formats, and is read as MessagePack; see [`payload_json_in`].
///
/// ```
/// use catga_runtime::payload_json;
/// use serde_json::json;
///
/// // A map with one field, in MessagePack.
/// assert_eq!(payload_json(b"\x81\xa5cents\x07"), json!({"cents": 7}));
/// assert_eq!(payload_json(br#"{"cents": 7}"#), json!({"cents": 7}));
/// ```
pub fn payload_json(payload: &[u8]) -> Value {
    decode(payload, hex)
}

fn decode(payload: &[u8], show_binary: ShowBinary) -> Value {
    if payload.is_empty() {
        return Value::Null;
    }

    // In MessagePack, an ASCII byte is a complete value. So a payload that begins with an ASCII byte and has further
    // bytes cannot be MessagePack.
    if payload.len() > 1
        && payload[0].is_ascii()
        && let Ok(value) = serde_json::from_slice(&with_wide_integers_quoted(payload))
    {
        return value;
    }

    let mut rest = payload;
    match rmpv::decode::read_value(&mut rest) {
        Ok(value) if rest.is_empty() => from_msgpack(&value, show_binary),
        _ => hex(payload),
    }
}

/// As [`payload_json`], for the operators' routes: a UUID has its hyphens, and the name of the `format` decides how a
/// payload of a single digit is read.
///
/// The ASCII character `7` is the number 55 in MessagePack, and the number 7 in JSON. If the format is not known, the
/// result is a text that gives both numbers.
#[doc(hidden)]
pub fn payload_json_in(format: Option<&str>, payload: &[u8]) -> Value {
    decode_in(format, payload, uuid_or_hex)
}

/// As [`payload_json_in`], for searches. A UUID is 32 digits, since the stored summaries of the history have that word.
pub(crate) fn searched_json(format: Option<&str>, payload: &[u8]) -> Value {
    decode_in(format, payload, hex)
}

fn decode_in(format: Option<&str>, payload: &[u8], show_binary: ShowBinary) -> Value {
    let &[byte @ b'0'..=b'9'] = payload else { return decode(payload, show_binary) };
    match format {
        Some("msgpack") => byte.into(),
        Some("json") => (byte - b'0').into(),
        _ => format!("{byte} in MessagePack, or {} in JSON", byte - b'0').into(),
    }
}

/// Puts quotes around each integer in `json` that needs more than 64 bits. A [`Value`] would round it to a float.
fn with_wide_integers_quoted(json: &[u8]) -> Vec<u8> {
    let is_numeric = |byte: &u8| matches!(byte, b'0'..=b'9' | b'-' | b'+' | b'.' | b'e' | b'E');
    let mut quoted = Vec::new();
    let mut is_in_string = false;
    let mut is_escaped = false;

    // A token is either a run of bytes that can occur in a number, or any other single byte.
    for token in json.chunk_by(|left, right| is_numeric(left) && is_numeric(right)) {
        let is_wide = !is_in_string && str::from_utf8(token).is_ok_and(is_wide_integer);
        if is_wide {
            quoted.push(b'"');
            quoted.extend_from_slice(token);
            quoted.push(b'"');
        } else {
            quoted.extend_from_slice(token);
        }

        if token == b"\"" && !is_escaped {
            is_in_string = !is_in_string;
        }
        is_escaped = token == b"\\" && !is_escaped;
    }
    quoted
}

/// True if `text` is an integer that fits neither a `u64` nor an `i64`.
fn is_wide_integer(text: &str) -> bool {
    let digits = text.strip_prefix('-').unwrap_or(text);
    let is_integer = !digits.is_empty() && digits.bytes().all(|byte| byte.is_ascii_digit());
    is_integer && text.parse::<u64>().is_err() && text.parse::<i64>().is_err()
}

fn from_msgpack(value: &MsgPack, show_binary: ShowBinary) -> Value {
    let from_part = |part| from_msgpack(part, show_binary);
    match value {
        MsgPack::Nil => Value::Null,
        MsgPack::Boolean(value) => Value::Bool(*value),
        MsgPack::Integer(value) => match (value.as_u64(), value.as_i64()) {
            (Some(value), _) => value.into(),
            (_, Some(value)) => value.into(),
            _ => Value::Null,
        },
        // Convert by printing and parsing the number, because a cast to `f64` would turn 19.99 into 19.989999771118164.
        MsgPack::F32(value) => from_float(value.to_string().parse().unwrap_or(f64::from(*value))),
        MsgPack::F64(value) => from_float(*value),
        MsgPack::String(value) => String::from_utf8_lossy(value.as_bytes()).into(),
        MsgPack::Binary(bytes) => show_binary(bytes),
        MsgPack::Array(values) => values.iter().map(from_part).collect(),
        MsgPack::Map(pairs) => {
            let mut fields = Map::new();
            for (key, value) in pairs {
                // MessagePack allows any value as a key, and JSON only strings.
                let key = match from_part(key) {
                    Value::String(key) => key,
                    other => other.to_string(),
                };
                fields.insert(key, from_part(value));
            }
            Value::Object(fields)
        }
        MsgPack::Ext(kind, bytes) => serde_json::json!({ "ext": kind, "bytes": hex(bytes) }),
    }
}

/// MessagePack stores a UUID as 16 bytes, and a `u128` too. Only the bits of the variant and the version tell them apart.
fn uuid_or_hex(bytes: &[u8]) -> Value {
    let is_uuid =
        |id: &Uuid| id.get_variant() == Variant::RFC4122 && (1..=8).contains(&id.get_version_num());
    Uuid::from_slice(bytes)
        .ok()
        .filter(is_uuid)
        .map_or_else(|| hex(bytes), |id| id.to_string().into())
}

/// Infinities and NaN become strings, since JSON numbers cannot represent them.
fn from_float(value: f64) -> Value {
    Number::from_f64(value).map_or_else(|| value.to_string().into(), Value::Number)
}

/// A string with two hexadecimal digits for each byte.
fn hex(bytes: &[u8]) -> Value {
    hex::encode(bytes).into()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn operators_see_the_hyphens_of_a_uuid_but_not_of_a_large_number() {
        let id = Uuid::from_u128(0x550e_8400_e29b_41d4_a716_4466_5544_0000);
        let packed = rmp_serde::to_vec(&(id, 7_u128)).expect("packed");
        let number = format!("{:032x}", 7);
        assert_eq!(payload_json_in(None, &packed), json!([id.to_string(), number]));
        assert_eq!(searched_json(None, &packed), json!([id.simple().to_string(), number]));
    }

    #[test]
    fn payloads_are_decoded_without_their_types() {
        let id = Uuid::from_u128(0x0102_0304);
        let packed = rmp_serde::to_vec_named(&(id, Some(1.5), "a", u64::MAX)).expect("packed");
        let expected = json!(["00000000000000000000000001020304", 1.5, "a", u64::MAX]);
        assert_eq!(payload_json(&packed), expected);
        assert_eq!(payload_json(br#"{"a": [1, -2]}"#), json!({"a": [1, -2]}));
        assert_eq!(payload_json(b"\"a\""), json!("a"));
        assert_eq!(payload_json(b""), Value::Null);
        assert_eq!(payload_json(&[0xc1, 2]), json!("c102"), "0xc1 is never used");
        let mut map = Vec::new();
        let value = MsgPack::Map(vec![(7.into(), MsgPack::Nil), ("b".into(), true.into())]);
        rmpv::encode::write_value(&mut map, &value).expect("packed");
        assert_eq!(payload_json(&map), json!({"7": null, "b": true}));
    }
}
