use std::cell::Cell;
use std::collections::BTreeSet;

use catga_fuzz::Choices;
use serde::de::IgnoredAny;
use serde_json::json;

use super::{READS_MAX, misspelt_in_json};
use crate::base::invalid::Invalid;

const FIELD: &str = "unitPrice";

#[test]
fn another_spelling_is_found_with_few_reads_of_valid_json() {
    catga_fuzz::target!(2_000, 256, |input: &[u8]| {
        let mut choices = Choices::new(input);
        let (name, is_misspelt) = *choices.one_of(&[
            (FIELD, false),
            ("unit", false),
            ("unit_price", true),
            ("UNIT-PRICE", true),
        ]);
        let (mut body, depth) = (json!({ name: choices.text(6) }), choices.below(READS_MAX + 2));
        for _ in 0..depth {
            body = match choices.flip() {
                true => json!([choices.text(6), body]),
                false => json!({ "käse": choices.text(6), "part": body }),
            };
        }
        let json = if choices.flip() { format!(" \n{body:#}") } else { body.to_string() };
        let expected = (is_misspelt && depth < READS_MAX).then(|| Invalid::misspelt(name, FIELD));
        // As serde does, which refuses a field that is given twice.
        assert_eq!(search(&json, |json| json.matches(FIELD).count() < 2), expected, "{json}");

        let mut changed = format!("[{}]", vec![json; choices.below(20)].join(",")).into_bytes();
        if choices.flip() {
            choices.change(&mut changed);
        }
        // A map takes each name twice, so none is a field.
        assert_eq!(search(&String::from_utf8_lossy(&changed), |_| true), None);
    });
}

fn search(json: &str, is_readable: fn(&str) -> bool) -> Option<Invalid> {
    let is_json = |text: &str| serde_json::from_str::<IgnoredAny>(text).is_ok();
    let reads = Cell::new(0);
    misspelt_in_json(json, &BTreeSet::from([FIELD.to_owned()]), &|tried| {
        reads.set(reads.get() + 1);
        assert!(reads.get() <= 2 * READS_MAX && tried.len() <= 3 * json.len());
        assert_eq!(is_json(tried), is_json(json), "{tried}");
        is_readable(tried)
    })
}
