//! Matches an operator's search text against ids, the metadata of events, and JSON payloads.
//!
//! Operators paste ids from mails and logs, so the search is tolerant: it ignores case and surrounding quotes, and
//! finds a UUID with or without hyphens. It matches only whole words, so that a short number is not found everywhere.

#[cfg(test)]
mod fuzz;
pub(crate) mod words;

use catga_vocabulary::EventMeta;
use serde_json::{Map, Number, Value};
use uuid::Uuid;

/// A text to search for. It matches whole words in any case: `1014` is in `O-1014`, but not in `21014`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SearchText {
    /// The forms in which the text may occur, in lower case. The first is the text itself, or the hyphenated form if
    /// the text is a UUID.
    ///
    /// There may be a second form: the text with `%` escaped as `%25`, as in stream names, or the UUID without hyphens,
    /// as in payloads.
    forms: Vec<String>,
    /// Set if the text can also be read as a field with a value, such as `order=1014`.
    field: Option<FieldSearch>,
}

/// A search for a value in a certain field.
#[derive(Clone, Debug, PartialEq, Eq)]
struct FieldSearch {
    /// The [`stem`] of the field's name.
    stem: String,
    value: Box<SearchText>,
}

/// The length of a UUID with hyphens.
const UUID_LENGTH: usize = 36;

/// Where the three groups of four digits begin in a UUID with hyphens.
const UUID_INNER_GROUPS: [usize; 3] = [9, 14, 19];

impl SearchText {
    /// Creates a search for `text`, without the blanks, quotes and `#` around it.
    ///
    /// The texts `order=1014`, `order 1014` and `"order": 1014` also match the value `1014` in a field that is called
    /// `order`, `order_id` or `orderId`.
    pub fn new(text: &str) -> Self {
        let field = Self::bare(text).split_once(['=', ':', ' ']).map(|(name, value)| FieldSearch {
            stem: stem(name),
            value: Box::new(Self::plain(value)),
        });
        Self { field, ..Self::plain(text) }
    }

    /// Creates a search for `text` as a whole, without splitting it into a field and a value.
    fn plain(text: &str) -> Self {
        let text = Self::bare(text).to_lowercase();
        let mut forms = match Uuid::try_parse(&text) {
            Ok(id) => vec![id.to_string(), id.simple().to_string()],
            Err(_) => vec![text.clone(), text.replace('%', "%25")],
        };
        forms.dedup();
        Self { forms, field: None }
    }

    /// Trims the characters that are often copied together with an id, such as blanks and quotes. If nothing would be
    /// left, returns `text` unchanged.
    #[doc(hidden)]
    pub fn bare(text: &str) -> &str {
        let is_clutter = |character: char| {
            character.is_whitespace() || "\"'`“”„‘’«»<>#=,;\u{200b}\u{feff}".contains(character)
        };
        let trimmed = text.trim_matches(is_clutter);
        if trimmed.is_empty() { text } else { trimmed }
    }

    /// The spellings to try when `text` is looked up as an exact key: as typed, trimmed, in upper case, in lower case,
    /// and so on. The list may have duplicates.
    #[doc(hidden)]
    pub fn spellings(text: &str) -> Vec<String> {
        let bare = Self::bare(text);
        [vec![text.into(), bare.into(), bare.to_uppercase()], Self::plain(text).forms].concat()
    }

    /// True if `value` contains this text as whole words.
    pub fn is_in(&self, value: &str) -> bool {
        let value = value.to_lowercase();
        let is_found = self.forms.iter().any(|form| {
            let mut matches = value.match_indices(form.as_str());
            matches.any(|(start, word)| {
                is_whole_word(&value, start, word) && !is_inside_uuid(&value, start)
            })
        });
        // The names of streams and sends escape a `/` within a key, so the unescaped value is searched too.
        is_found || (value.contains("%2f") && self.is_in(&value.replace("%2f", "/")))
    }

    /// If `value` contains this text, describes the match as `name: value`. A long value is cut.
    pub(crate) fn match_in(&self, name: &str, value: &str) -> Option<String> {
        self.is_in(value).then(|| format!("{name}: {value:.200}"))
    }

    /// Searches the caller, the tenant, the correlation id, the stream and the trace id of an event, in this order.
    /// Describes the first match, as in `tenant: acme`.
    pub fn match_in_origin(&self, meta: &EventMeta) -> Option<String> {
        let ids = [
            ("caller", &meta.principal),
            ("tenant", &meta.tenant),
            ("correlation", &meta.correlation),
        ];
        ids.into_iter()
            .find_map(|(name, id)| self.match_in(name, id.as_ref()?))
            .or_else(|| self.match_in("stream", meta.stream.as_str()))
            .or_else(|| self.match_in_trace(meta))
    }

    fn match_in_trace(&self, meta: &EventMeta) -> Option<String> {
        // Skip texts shorter than a trace id, which has 32 digits. They could match other parts of the `traceparent`,
        // such as its flags.
        if self.forms[0].len() < 32 {
            return None;
        }
        self.match_in("trace", &meta.trace?.to_traceparent())
    }

    /// Searches the values within `json`, and the keys of its maps. Describes the first match as `field: value`.
    ///
    /// `name` is shown as the field if the match is not inside any field of `json`. Encrypted bytes are not searched.
    pub fn match_in_json(&self, name: &str, json: &Value) -> Option<String> {
        match json {
            Value::Null | Value::Bool(_) => None,
            Value::Number(number) => {
                self.equals_number(number).then(|| format!("{name}: {number}"))
            }
            Value::String(text) => self.match_in(name, text),
            Value::Array(items) => items.iter().find_map(|item| self.match_in_json(name, item)),
            Value::Object(fields) => self.match_in_object(name, fields),
        }
    }

    fn equals_number(&self, number: &Number) -> bool {
        let text = &self.forms[0];
        // Two integers are compared only as texts, since large integers that differ could be equal as floats.
        let is_float = number.is_f64() || text.contains('.');
        *text == number.to_string() || (is_float && text.parse().ok() == number.as_f64())
    }

    fn match_in_object(&self, name: &str, fields: &Map<String, Value>) -> Option<String> {
        // A map is stored like a struct, so the key of a map cannot be told from the name of a field. Keys are
        // therefore searched only if the text is not a plain word. Otherwise a search for `total` would find every
        // event that has such a field.
        let is_plain_word = is_plain_word(&self.forms[0]);

        readable_fields(fields).find_map(|(key, value)| {
            if !is_plain_word && self.forms.iter().any(|form| form.eq_ignore_ascii_case(key)) {
                return Some(format!("{name}: {key}"));
            }
            match &self.field {
                Some(field) if field.stem == stem(key) => field.value.match_in_json(key, value),
                _ => self.match_in_json(key, value),
            }
        })
    }
}

/// The fields of an object, without the encrypted bytes of personal data.
fn readable_fields(fields: &Map<String, Value>) -> impl Iterator<Item = (&String, &Value)> {
    // Personal data is stored as an object with the two fields `person` and `encrypted`.
    let is_personal = fields.len() == 2 && fields.contains_key("person");
    fields.iter().filter(move |(key, _)| !is_personal || *key != "encrypted")
}

/// True if `text` looks like the name of a field, such as `unit_price`.
fn is_plain_word(text: &str) -> bool {
    text.chars().all(|character| character.is_alphabetic() || "_-".contains(character))
}

/// True if `character` forms one word with such characters beside it.
fn continues_word(character: char) -> bool {
    character.is_alphanumeric() && !is_unspaced(character)
}

/// True if `word`, which was found at the byte `start` of `value`, is not just a part of a longer word.
fn is_whole_word(value: &str, start: usize, word: &str) -> bool {
    let mut before = &value[..start];
    let mut after = &value[start + word.len()..];
    if word.contains('@') {
        // These signs do not end a mail address if a letter or a digit lies beyond them: `ann@a.com` must not match
        // `jo.ann@a.com`. A `-` does end the address, since keys often join their parts with it.
        before = before.trim_end_matches(['.', '_', '+']);
        after = after.trim_start_matches('.');
    }

    let starts_at_boundary = word.starts_with(is_unspaced) || !before.ends_with(continues_word);
    let ends_at_boundary = word.ends_with(is_unspaced) || !after.starts_with(continues_word);
    starts_at_boundary && ends_at_boundary
}

/// True if the byte `start` of `value` begins one of the inner groups of a UUID.
///
/// Such a match is an accident. Among a million UUIDs, any four-digit number is bound to occur as such a group.
fn is_inside_uuid(value: &str, start: usize) -> bool {
    UUID_INNER_GROUPS.into_iter().any(|group_start| {
        let Some(uuid_start) = start.checked_sub(group_start) else { return false };
        let candidate = value.get(uuid_start..uuid_start + UUID_LENGTH);
        candidate.is_some_and(|text| Uuid::try_parse(text).is_ok())
    })
}

/// Reduces the name of a field to its stem: `Order`, `order_id` and `orderId` all become `order`.
fn stem(field: &str) -> String {
    let letters_and_digits =
        field.to_lowercase().replace(|character: char| !character.is_alphanumeric(), "");
    letters_and_digits.trim_end_matches("id").into()
}

/// True for a letter of the scripts of East and Southeast Asia, which need no spaces between words.
fn is_unspaced(letter: char) -> bool {
    matches!(u32::from(letter), 0xE00..0x10A0 | 0x1780..0x1800 | 0x2E80..0xFB00 | 0xFF66..)
}
