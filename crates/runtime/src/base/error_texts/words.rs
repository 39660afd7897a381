//! Recognises personal data in a text by its words, since other systems change the case and the punctuation of what
//! they quote.

use std::collections::BTreeSet;

use serde_json::Value;

use crate::payload_json;

const REMOVED: &str = "[personal]";

/// The most characters of a text that are checked and kept.
const CHARS_MAX: usize = 4000;

/// A personal word of this many bytes is also found inside another word. Shorter ones are inside too many.
const INNER_BYTES_MIN: usize = 5;

/// The same for a number.
const INNER_DIGITS_MIN: usize = 3;

/// A word of this many bytes may be a personal word that was cut off.
const PREFIX_BYTES_MIN: usize = 4;

/// A word of this many bytes may be an encoding or a hash.
const OPAQUE_BYTES_MIN: usize = 10;

/// A longer word is removed without a search inside it.
const SEARCHED_BYTES_MAX: usize = 64;

/// The words of some personal values, in upper case.
pub(super) struct PersonalWords {
    words: BTreeSet<String>,
    /// True if words that look like an encoding or a hash are removed too.
    removes_opaque: bool,
}

impl PersonalWords {
    /// The words of encoded `values`.
    pub(super) fn of(values: &[Vec<u8>], removes_opaque: bool) -> Self {
        let mut all = Self { words: BTreeSet::new(), removes_opaque };
        for value in values {
            all.add(&payload_json(value));
            // For other formats than MessagePack and JSON.
            all.add_text(&String::from_utf8_lossy(value));
        }
        all
    }

    fn add(&mut self, value: &Value) {
        match value {
            Value::Null | Value::Bool(_) => {}
            Value::Number(number) => self.add_text(&number.to_string()),
            Value::String(text) => self.add_text(text),
            Value::Array(items) => items.iter().for_each(|item| self.add(item)),
            // The name of a field cannot be distinguished from the key of a map, which may be personal.
            Value::Object(fields) => fields.iter().for_each(|(key, field)| {
                self.add_text(key);
                self.add(field);
            }),
        }
    }

    fn add_text(&mut self, text: &str) {
        self.words.extend(words(text).map(str::to_uppercase));
        self.words.insert(words(text).collect::<String>().to_uppercase());
    }

    /// Replaces each part between blanks, quotes or brackets that has a personal word, such as a whole address or URL.
    pub(super) fn remove_from(&self, text: &str) -> String {
        let is_border = |c: char| c.is_whitespace() || "<>()[]{}\"'`,;".contains(c);
        let text: String = text.chars().take(CHARS_MAX).collect();
        let mut cleaned = String::new();
        for piece in text.split_inclusive(is_border) {
            let part = piece.strip_suffix(is_border).unwrap_or(piece);
            let is_personal = self.is_quoted_in(part) || self.is_quoted_in(&unescaped(part));
            cleaned.push_str(if is_personal { REMOVED } else { part });
            cleaned.push_str(&piece[part.len()..]);
        }
        cleaned
    }

    fn is_quoted_in(&self, part: &str) -> bool {
        // Scripts without case, such as Chinese, put no blank around a word of another script.
        let cased = part.split(|c: char| !(c.is_lowercase() || c.is_uppercase() || c.is_numeric()));
        words(part).chain(cased.filter(|it| !it.is_empty())).any(|word| self.is_personal(word))
    }

    fn is_personal(&self, word: &str) -> bool {
        if self.words.is_empty() {
            return false;
        }
        if word.len() > SEARCHED_BYTES_MAX || (self.removes_opaque && is_opaque(word)) {
            return true;
        }
        let word = word.to_uppercase();
        let is_prefix =
            |longer: &String| word.len() >= PREFIX_BYTES_MIN && longer.starts_with(&word);
        let next = self.words.range(word.clone()..).next();
        next.is_some_and(|next| *next == word || is_prefix(next)) || self.is_inside(&word)
    }

    fn is_inside(&self, word: &str) -> bool {
        let is_long = |inner: &&str| match inner.bytes().all(|byte| byte.is_ascii_digit()) {
            true => inner.len() >= INNER_DIGITS_MIN,
            false => inner.len() >= INNER_BYTES_MIN,
        };
        let ranges = (0..word.len()).flat_map(|from| (from..=word.len()).map(move |to| from..to));
        ranges.filter_map(|it| word.get(it)).filter(is_long).any(|it| self.words.contains(it))
    }
}

fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split(|c: char| !c.is_alphanumeric()).filter(|word| !word.is_empty())
}

/// Decodes the escapes by which URLs, JSON and texts of bytes write letters: `%C3%BC`, `\u00fc` and `\xc3\xbc`.
fn unescaped(mut text: &str) -> String {
    let mut bytes = Vec::new();
    while let Some(mut letter) = text.chars().next() {
        let after = |mark: &str, digits| text.strip_prefix(mark)?.split_at_checked(digits);
        let byte = after("%", 2).or_else(|| after("\\x", 2));
        if let Some((Ok(byte), rest)) = byte.map(|(hex, rest)| (u8::from_str_radix(hex, 16), rest))
        {
            bytes.push(byte);
            text = rest;
            continue;
        }
        let coded = after("\\u", 4).and_then(|(hex, rest)| {
            Some((char::from_u32(u32::from_str_radix(hex, 16).ok()?)?, rest))
        });
        (letter, text) = coded.unwrap_or_else(|| (letter, &text[letter.len_utf8()..]));
        bytes.extend_from_slice(letter.encode_utf8(&mut [0; 4]).as_bytes());
    }
    String::from_utf8_lossy(&bytes).into_owned()
}

/// True for a word such as base64 or hexadecimal digits give.
fn is_opaque(word: &str) -> bool {
    let count = |is: fn(&u8) -> bool| word.bytes().filter(is).count();
    let (digits, upper) = (count(u8::is_ascii_digit), count(u8::is_ascii_uppercase));
    let is_mixed = count(u8::is_ascii_lowercase) > 0 && upper * 4 >= word.len();
    word.len() >= OPAQUE_BYTES_MIN && (is_mixed || digits > 0)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn quoted_values_are_removed_in_their_usual_forms() {
        let value =
            json!(["ann.lee@mail.test", "Jörg Straße", "+49 170 5550123", 19870314, "山田"]);
        let packed = rmp_serde::to_vec_named(&value).expect("packed");
        for value in [packed, value.to_string().into_bytes()] {
            let words = PersonalWords::of(&[value], true);
            for (text, cleaned) in [
                ("550 <ANN.LEE@MAIL.TEST>: mailbox is full", "550 <[personal]>: mailbox is full"),
                ("GET https://crm/?to=ann.lee%40mail.test failed", "GET [personal] failed"),
                ("no \"JÖRG STRASSE\"", "no \"[personal] [personal]\""),
                ("cannot call 00491705550123", "cannot call [personal]"),
                ("born 19870314, cut at Stra", "born [personal], cut at [personal]"),
                ("token YW5uLmxlZUBtYWlsLnRlc3Q= expired", "token [personal] expired"),
                ("error: 顧客山田様", "error: [personal]"),
                ("GET /?n=J%C3%B6rg or %E5%B1%B1%E7%94%B0", "GET [personal] or [personal]"),
                (r"no J\u00f6rg, J\xc3\xb6rg", "no [personal], [personal]"),
                ("error: 用户Lee不存在", "error: [personal]"),
                ("100% of C:\\users", "100% of C:\\users"),
                ("ConnectionRefused (os error 111)", "ConnectionRefused (os error 111)"),
            ] {
                assert_eq!(words.remove_from(text), cleaned);
            }
        }
    }

    #[test]
    fn a_quoted_word_never_stays() {
        catga_fuzz::target!(300, 200, |input: &[u8]| {
            let mut choices = catga_fuzz::Choices::new(input);
            let (value, before, other) =
                (choices.text(20), choices.text(20), choices.bytes(40).to_vec());
            let values = [serde_json::to_vec(&value).expect("encoded"), other];
            let personal = PersonalWords::of(&values, false);
            for word in words(&value) {
                assert!(personal.remove_from(&format!("{before} {word}")).ends_with(REMOVED));
            }
        });
    }
}
