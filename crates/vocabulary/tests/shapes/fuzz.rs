//! Stored shapes and payloads come from a disk, and may be damaged.

use std::collections::BTreeMap;

use catga::MessagePack;
use catga_fuzz::Choices;
use catga_vocabulary::{Format, Shape};
use serde_json::{Value, json};

use crate::{Json, encoded, shape, wire};

wire! {
    struct Order { lines: Vec<Line>, by_name: BTreeMap<String, (u8, Line)>, payment: Option<Payment> }
    struct Line { count: u8, parts: Vec<Line> }
    #[serde(tag = "type")] enum Payment { Card { line: Line }, Free }
}

fn any_line(choices: &mut Choices<'_>, depth: usize) -> Value {
    let parts: Vec<_> =
        (0..choices.below(depth + 1)).map(|_| any_line(choices, depth - 1)).collect();
    let mut line = json!({ "count": choices.byte(), "parts": parts });
    add_field(choices, &mut line);
    line
}

/// Sometimes adds a field that no type has.
fn add_field(choices: &mut Choices<'_>, value: &mut Value) {
    if choices.byte() > 220 {
        value["new"] = if choices.flip() { json!([choices.byte()]) } else { Value::Null };
    }
}

/// Removes the fields without a value.
fn without_nil(value: Value) -> Value {
    match value {
        Value::Array(items) => items.into_iter().map(without_nil).collect(),
        Value::Object(entries) => {
            let entries = entries.into_iter().filter(|(_, value)| !value.is_null());
            entries.map(|(key, value)| (key, without_nil(value))).collect()
        }
        other => other,
    }
}

#[test]
fn a_payload_is_unread_exactly_if_decoding_drops_a_value() {
    catga_fuzz::target!(300, 64, |input: &[u8]| {
        let mut choices = Choices::new(input);
        let mut order = json!({
            "lines": [any_line(&mut choices, 2)],
            "by_name": { "new": [1, any_line(&mut choices, 1)] },
            "payment": { "type": "Card", "line": any_line(&mut choices, 0) },
        });
        add_field(&mut choices, &mut order["payment"]);
        add_field(&mut choices, &mut order);
        let mut payload = encoded::<MessagePack>(&order);
        let read: Order = MessagePack::decode(&payload).expect("new fields are skipped");
        let is_whole = without_nil(json!(read)) == without_nil(order.clone());
        let unread = shape::<Order>().unread::<MessagePack>(&payload, &[]);
        assert_eq!(unread.is_none(), is_whole, "{order}: {unread:?}");

        choices.change(&mut payload);
        let _ = shape::<Order>().unread::<MessagePack>(&payload, &[]);
    });
}

#[test]
fn a_damaged_shape_is_refused_or_compared() {
    catga_fuzz::target!(500, 64, |input: &[u8]| {
        let mut choices = Choices::new(input);
        let order = shape::<Order>();
        let mut bytes = encoded::<Json>(&order);
        // Other digits make nodes refer to themselves, and to nodes that do not exist.
        for digit in bytes.iter_mut().filter(|byte| byte.is_ascii_digit()) {
            if choices.byte() > 200 {
                *digit = b'1' + choices.below(9) as u8;
            }
        }
        if choices.flip() {
            choices.change(&mut bytes);
        }
        let Ok(damaged) = Json::decode::<Shape>(&bytes) else { return };
        assert_eq!(MessagePack::decode(&encoded::<MessagePack>(&damaged)).as_ref(), Ok(&damaged));
        let _ = (order.differences(&damaged, &[]), damaged.to_string(), damaged.fields());
    });
}
