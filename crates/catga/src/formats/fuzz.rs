//! Compares the check of nesting with the depth of what `rmpv` reads.

use rmpv::Value;

use super::check_nesting;

fn depth(value: &Value) -> usize {
    let inner = match value {
        Value::Array(items) => items.iter().map(depth).max(),
        Value::Map(entries) => entries.iter().map(|(key, item)| depth(key).max(depth(item))).max(),
        _ => return 0,
    };
    1 + inner.unwrap_or(0)
}

#[test]
fn a_value_passes_exactly_if_it_is_not_too_deep() {
    catga_fuzz::target!(20_000, 64, |input: &[u8]| {
        let read = rmpv::decode::read_value(&mut &*input);
        for depth_max in 0..4 {
            let checked = check_nesting(input, depth_max);
            if let Ok(value) = &read {
                assert_eq!(checked.is_ok(), depth(value) <= depth_max, "{value}");
            }
        }
    });
}
