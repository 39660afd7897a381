use serde_json::Value;
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

/// Distinguishes a redelivery from a different message with the same id. The journal stores the hash, so it must never
/// change.
///
/// The hash ignores the order of JSON elements. A hash map or a set may change its order when the producer serializes
/// it again, as an outbox does after a failover.
pub(super) fn body_hash(body: &[u8]) -> u64 {
    serde_json::from_slice(body).map_or_else(|_| xxh3_64(body), |value| value_hash(&value))
}

/// The recursion is bounded, since serde_json limits the depth.
fn value_hash(value: &Value) -> u64 {
    let sum = |seed, hashes: &mut dyn Iterator<Item = u64>| {
        xxh3_64_with_seed(&hashes.fold(0, u64::wrapping_add).to_le_bytes(), seed)
    };
    let field = |(name, value): (&String, _)| xxh3_64_with_seed(name.as_bytes(), value_hash(value));
    match value {
        Value::Array(values) => sum(1, &mut values.iter().map(value_hash)),
        Value::Object(fields) => sum(2, &mut fields.iter().map(field)),
        scalar => xxh3_64(scalar.to_string().as_bytes()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_order_and_blanks_do_not_count() {
        let hash = body_hash(br#"{"a":1,"b":[2,3]}"#);
        assert_eq!(hash, body_hash(br#"{ "b": [3, 2], "a": 1 }"#));
        for other in [r#"{"a":2,"b":[1,3]}"#, r#"{"a":"1","b":[2,3]}"#, r#"{"b":1,"a":[2,3]}"#, "{"]
        {
            assert_ne!(hash, body_hash(other.as_bytes()), "{other}");
        }
    }
}
