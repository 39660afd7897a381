use catga_fuzz::Choices;
use serde_json::{Value, json};

use super::json_hash::json_hash;

fn value(choices: &mut Choices<'_>, depth: usize) -> Value {
    let len = choices.below(3);
    match choices.below(if depth == 0 { 4 } else { 6 }) {
        0 => Value::Null,
        1 => json!(choices.flip()),
        2 => json!(choices.below(3)),
        3 => json!(["", "1", "\\", "\"", "a,b", "]"][choices.below(6)]),
        4 => (0..len).map(|_| value(choices, depth - 1)).collect(),
        _ => (0..len).map(|_| (choices.text(2), value(choices, depth - 1))).collect(),
    }
}

/// Writes `value` with blanks, and with its fields in reverse order.
fn reversed(value: &Value) -> String {
    match value {
        Value::Array(items) => {
            format!("[ {}\n]", Vec::from_iter(items.iter().map(reversed)).join(" ,\t"))
        }
        Value::Object(fields) => {
            let field =
                |(name, value): (&String, &Value)| format!("{} : {}", json!(name), reversed(value));
            format!("{{ {} }}", Vec::from_iter(fields.iter().rev().map(field)).join(" , "))
        }
        scalar => scalar.to_string(),
    }
}

#[test]
fn two_json_texts_have_one_hash_only_if_they_have_one_value() {
    catga_fuzz::target!(2_000, 128, |input: &[u8]| {
        let mut choices = Choices::new(input);
        let one = value(&mut choices, 3);
        let other = value(&mut choices, 3);
        let hash = |json: &str| json_hash(json.as_bytes()).expect("valid JSON");
        assert_eq!(hash(&one.to_string()), hash(&reversed(&one)));
        assert_eq!(hash(&one.to_string()) == hash(&reversed(&other)), one == other);

        // Malformed text must cause neither a panic nor an endless loop.
        let mut changed = one.to_string().into_bytes();
        choices.change(&mut changed);
        json_hash(&changed);
        json_hash(input);
    });
}
