use rmpv::Value as MsgPack;
use serde_json::{Map, Number, Value};

/// Decodes a payload of MessagePack or JSON without its type, to show it. Bytes, and payloads of any other
/// format, are returned as hexadecimal digits.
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
    // These begin a JSON object, array or string, and no MessagePack payload.
    if matches!(payload[0], b'{' | b'[' | b'"')
        && let Ok(value) = serde_json::from_slice(payload)
    {
        return value;
    }
    let mut rest = payload;
    match rmpv::decode::read_value(&mut rest) {
        Ok(value) if rest.is_empty() => from_msgpack(value),
        _ => hex(payload),
    }
}

fn from_msgpack(value: MsgPack) -> Value {
    match value {
        MsgPack::Nil => Value::Null,
        MsgPack::Boolean(value) => value.into(),
        MsgPack::Integer(value) => match (value.as_u64(), value.as_i64()) {
            (Some(value), _) => value.into(),
            (_, Some(value)) => value.into(),
            _ => Value::Null,
        },
        MsgPack::F32(value) => from_float(value.into()),
        MsgPack::F64(value) => from_float(value),
        MsgPack::String(value) => String::from_utf8_lossy(value.as_bytes()).into(),
        MsgPack::Binary(bytes) => hex(&bytes),
        MsgPack::Array(values) => values.into_iter().map(from_msgpack).collect(),
        MsgPack::Map(pairs) => {
            let pairs = pairs.into_iter().map(|(key, value)| {
                let key = match from_msgpack(key) {
                    Value::String(key) => key,
                    other => other.to_string(),
                };
                (key, from_msgpack(value))
            });
            Value::Object(pairs.collect::<Map<_, _>>())
        }
        MsgPack::Ext(kind, bytes) => serde_json::json!({ "ext": kind, "bytes": hex(&bytes) }),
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
