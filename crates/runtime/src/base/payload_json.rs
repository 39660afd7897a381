use rmpv::Value as MsgPack;
use serde_json::{Map, Number, Value};

/// Decodes a payload of MessagePack or JSON without its type, to show it. Bytes, and payloads of any other
/// format, are returned as hexadecimal digits. So is a 128-bit integer in MessagePack, which is stored as 16 bytes.
/// An integer in JSON that needs more than 64 bits becomes a string.
///
/// A payload of one digit is valid in both formats, and is read as MessagePack; see [`payload_json_in`].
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
    if payload.is_empty() {
        return Value::Null;
    }
    // In MessagePack, an ASCII byte is a complete value.
    if payload.len() > 1
        && payload[0].is_ascii()
        && let Ok(value) = serde_json::from_slice(&with_wide_integers_quoted(payload))
    {
        return value;
    }
    let mut rest = payload;
    match rmpv::decode::read_value(&mut rest) {
        Ok(value) if rest.is_empty() => from_msgpack(&value),
        _ => hex(payload),
    }
}

/// As [`payload_json`], for a payload in the format with this name. If the format is not known and the value depends
/// on it, the result is a text with both values.
#[doc(hidden)]
pub fn payload_json_in(format: Option<&str>, payload: &[u8]) -> Value {
    let &[byte @ b'0'..=b'9'] = payload else { return payload_json(payload) };
    match format {
        Some("msgpack") => byte.into(),
        Some("json") => (byte - b'0').into(),
        _ => format!("{byte} in MessagePack, or {} in JSON", byte - b'0').into(),
    }
}

/// Quotes the integers that a [`Value`] would round.
fn with_wide_integers_quoted(json: &[u8]) -> Vec<u8> {
    let is_numeric = |byte: &u8| matches!(byte, b'0'..=b'9' | b'-' | b'+' | b'.' | b'e' | b'E');
    let mut quoted = Vec::new();
    let mut is_in_text = false;
    let mut is_escaped = false;
    for token in json.chunk_by(|a, b| is_numeric(a) && is_numeric(b)) {
        let is_wide = !is_in_text && str::from_utf8(token).is_ok_and(is_wide_integer);
        let quote: &[u8] = if is_wide { b"\"" } else { b"" };
        [quote, token, quote].iter().for_each(|part| quoted.extend_from_slice(part));
        is_in_text ^= token == b"\"" && !is_escaped;
        is_escaped = token == b"\\" && !is_escaped;
    }
    quoted
}

fn is_wide_integer(text: &str) -> bool {
    let digits = text.strip_prefix('-').unwrap_or(text);
    let is_integer = !digits.is_empty() && digits.bytes().all(|byte| byte.is_ascii_digit());
    is_integer && text.parse::<u64>().is_err() && text.parse::<i64>().is_err()
}

fn from_msgpack(value: &MsgPack) -> Value {
    match value {
        MsgPack::Nil => Value::Null,
        MsgPack::Boolean(value) => Value::Bool(*value),
        MsgPack::Integer(value) => match (value.as_u64(), value.as_i64()) {
            (Some(value), _) => value.into(),
            (_, Some(value)) => value.into(),
            _ => Value::Null,
        },
        // A conversion would add digits: 19.99 would become 19.989999771118164.
        MsgPack::F32(value) => from_float(value.to_string().parse().unwrap_or(f64::from(*value))),
        MsgPack::F64(value) => from_float(*value),
        MsgPack::String(value) => String::from_utf8_lossy(value.as_bytes()).into(),
        MsgPack::Binary(bytes) => hex(bytes),
        MsgPack::Array(values) => values.iter().map(from_msgpack).collect(),
        MsgPack::Map(pairs) => {
            let mut fields = Map::new();
            for (key, value) in pairs {
                let key = match from_msgpack(key) {
                    Value::String(key) => key,
                    other => other.to_string(),
                };
                fields.insert(key, from_msgpack(value));
            }
            Value::Object(fields)
        }
        MsgPack::Ext(kind, bytes) => serde_json::json!({ "ext": kind, "bytes": hex(bytes) }),
    }
}

/// Infinities and NaN become strings, since JSON numbers cannot represent them.
fn from_float(value: f64) -> Value {
    Number::from_f64(value).map_or_else(|| value.to_string().into(), Value::Number)
}

fn hex(bytes: &[u8]) -> Value {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect::<String>().into()
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use uuid::Uuid;

    use super::*;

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
