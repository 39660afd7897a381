//! Splits values and search texts into words, so that the journal's summaries can skip what a search cannot match.
//!
//! The rule: if a [`SearchText`] matches a value, the value has all words of one of the text's
//! [lists](SearchText::word_lists). For example, `O-1014` needs the words `o` and `1014`.
//!
//! Summaries on disk have these words. If a value gets a word that it did not have before, the summaries need another
//! extension (`journal/src/storage/summaries/words.rs`), or searches would miss old events.

use serde_json::{Number, Value};

use super::{
    SearchText, UUID_INNER_GROUPS, continues_word, is_inside_uuid, is_plain_word, is_unspaced,
    readable_fields,
};

/// Takes each word.
pub(crate) type AddWord<'a> = &'a mut dyn FnMut(&str);

/// The length of an inner group of a UUID.
const GROUP_LENGTH: usize = 4;

/// From this number on, a float cannot tell neighbouring integers apart.
const EXACT_FLOAT_MAX: f64 = 9_007_199_254_740_992.0;

impl SearchText {
    /// One list of words for each way in which this text can match.
    pub(crate) fn word_lists(&self) -> Vec<Vec<String>> {
        let mut lists: Vec<_> = self.forms.iter().map(|form| words_of_form(form)).collect();
        // The text `19.90` matches the number 19.9.
        if let Ok(number) = self.forms[0].parse::<f64>() {
            lists.push(words_of_form(&number.to_string().to_lowercase()));
        }
        if let Some(field) = &self.field {
            lists.extend(field.value.word_lists());
        }
        lists
    }
}

/// The words that a value must have to contain `form`.
fn words_of_form(form: &str) -> Vec<String> {
    let mut words = Vec::new();
    split(form, &mut |start, word| {
        // `form` may be only the beginning of a UUID, so any word after a first group may be an inner group.
        let follows_first_group = UUID_INNER_GROUPS.into_iter().any(|group_start| {
            let first = start.checked_sub(group_start).and_then(|at| form.get(at..at + 9));
            let digits = first.and_then(|first| first.strip_suffix('-'));
            digits.is_some_and(|digits| digits.bytes().all(|digit| digit.is_ascii_hexdigit()))
        });
        if word.len() != GROUP_LENGTH || !follows_first_group {
            words.push(word.to_owned());
        }
    });
    words
}

/// Adds the words by which [`SearchText::is_in`] can find `value`.
pub(crate) fn add_words_of_text(value: &str, add: AddWord<'_>) {
    let value = value.to_lowercase();
    split(&value, &mut |start, word| {
        // With the inner groups of UUIDs, a summary would have many of the numbers with four digits.
        if word.len() != GROUP_LENGTH || !is_inside_uuid(&value, start) {
            add(word);
        }
    });
    if value.contains("%2f") {
        add_words_of_text(&value.replace("%2f", "/"), add);
    }
}

/// Adds the words by which [`SearchText::match_in_json`] can find `json`. Encrypted bytes have none.
pub(crate) fn add_words_of_json(json: &Value, add: AddWord<'_>) {
    match json {
        Value::Null | Value::Bool(_) => {}
        Value::Number(number) => add_words_of_number(number, add),
        Value::String(text) => add_words_of_text(text, add),
        Value::Array(items) => items.iter().for_each(|item| add_words_of_json(item, add)),
        Value::Object(fields) => {
            for (key, value) in readable_fields(fields) {
                if !is_plain_word(key) {
                    add_words_of_text(key, add);
                }
                add_words_of_json(value, add);
            }
        }
    }
}

fn add_words_of_number(number: &Number, add: AddWord<'_>) {
    add_words_of_text(&number.to_string(), add);
    // A number also matches as a float, which may be printed differently: JSON has `1e21`, and Rust all 22 digits.
    if let Some(float) = number.as_f64()
        && (number.is_f64() || float.abs() >= EXACT_FLOAT_MAX)
    {
        add_words_of_text(&float.to_string(), add);
    }
}

/// Visits each word of `text`, with the byte at which it begins. A letter of a script without spaces is a whole word.
fn split(text: &str, visit: &mut dyn FnMut(usize, &str)) {
    let mut word_start = None;
    for (at, character) in text.char_indices() {
        if continues_word(character) {
            word_start.get_or_insert(at);
            continue;
        }
        if let Some(start) = word_start.take() {
            visit(start, &text[start..at]);
        }
        if is_unspaced(character) {
            visit(at, &text[at..at + character.len_utf8()]);
        }
    }
    if let Some(start) = word_start {
        visit(start, &text[start..]);
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    const UUID: &str = "550e8400-e29b-41d4-8716-446655440000";

    fn words(json: &Value) -> Vec<String> {
        let mut words = Vec::new();
        add_words_of_json(json, &mut |word| words.push(word.to_owned()));
        words
    }

    /// Returns whether `text` matches `json`, and checks that a summary would then not skip `json`.
    fn check(text: &str, json: &Value) -> bool {
        let search = SearchText::new(text);
        let words = words(json);
        let has_all = |list: &Vec<String>| list.iter().all(|word| words.contains(word));
        let matches = search.match_in_json("input", json).is_some();
        assert!(!matches || search.word_lists().iter().any(has_all), "{text:?} misses {json}");
        matches
    }

    /// Stored summaries have these words: see the top of this file.
    #[test]
    fn the_words_of_a_value_stay_the_same_and_none_is_encrypted() {
        let name = json!({"person": "7", "encrypted": "c0ffee"});
        let input = json!([{"sku-17": 2.5}, "Ann@shop.test", UUID, "a%2Fb", "VIP张三", name]);
        let expected = "sku 17 2 5 2 5 ann shop test 550e8400 446655440000 a 2fb a b vip 张 三 7";
        assert_eq!(words(&input).join(" "), expected);
    }

    #[test]
    fn a_value_has_the_words_of_each_text_that_matches_it() {
        for (text, json) in [
            ("Order #14", json!({"orderId": 14})),
            ("19.90", json!(19.9)),
            ("1e3", json!(1000.0)),
            ("1000000000000000000000", json!(1e21)),
            ("9007199254740992.0", json!(9_007_199_254_740_993_u64)),
            ("a/5%", json!("place/a%2F5%25")),
            ("SKU-17", json!({"sku-17": true})),
            ("1014", json!("20240105-1014")),
            ("550e8400-e29b", json!(UUID)),
            (UUID, json!(UUID.replace('-', ""))),
            (&UUID.replace('-', ""), json!(UUID)),
            ("张三", json!("VIP张三的订单")),
        ] {
            assert!(check(text, &json), "{text}");
        }
    }

    #[test]
    fn no_part_of_a_value_is_skipped() {
        const PARTS: [&str; 16] = [
            "a", "Z", "7", "1014", "-", ".", "@", "%2F", "%25", "/", " ", "=", "Σ", "İ", "张", UUID,
        ];
        catga_fuzz::target!(300, 6, |input: &[u8]| {
            let value: String =
                input.iter().take(6).map(|byte| PARTS[usize::from(byte % 16)]).collect();
            let json = json!(value);
            let is_edge = |at: &usize| {
                value.is_char_boundary(*at)
                    && !value
                        .as_bytes()
                        .get(*at..*at + 2)
                        .is_some_and(|next| next.iter().all(u8::is_ascii_hexdigit))
            };
            let edges: Vec<_> = (0..=value.len()).filter(is_edge).collect();
            for end in edges.iter().flat_map(|edge| [*edge, edge + 1]) {
                for start in edges.iter().flat_map(|edge| [*edge, edge + 1]) {
                    if let Some(text) = value.get(start..end) {
                        check(text, &json);
                    }
                }
            }
        });
    }
}
