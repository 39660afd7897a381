//! Compares what an operator has typed or pasted with ids and values.

#[cfg(test)]
mod fuzz;

use catga_core::EventMeta;
use serde_json::Value;
use uuid::Uuid;

/// A text to search for. It matches whole words in any case: `1014` is in `O-1014`, but not in `21014`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SearchText {
    /// In lower case. Names escape `%`, and payloads show a UUID without hyphens.
    forms: Vec<String>,
    /// The reading of `order=1014` as a field and its value.
    field: Option<(String, Box<Self>)>,
}

impl SearchText {
    /// Ignores blanks, quotes and `#` around `text`. `order=1014`, `order 1014` and `"order": 1014` also match that
    /// value of a field `order`, `order_id` or `orderId`.
    pub fn new(text: &str) -> Self {
        let field = Self::bare(text).split_once(['=', ':', ' ']);
        let field = field.map(|(name, it)| (stem(name), Box::new(Self::plain(it))));
        Self { field, ..Self::plain(text) }
    }

    fn plain(text: &str) -> Self {
        let text = Self::bare(text).to_lowercase();
        let of_uuid = |id: Uuid| vec![id.to_string(), id.simple().to_string()];
        let mut forms = vec![text.clone(), text.replace('%', "%25")];
        forms.dedup();
        Self { forms: Uuid::try_parse(&text).map_or(forms, of_uuid), field: None }
    }

    /// Removes what is copied together with an id.
    #[doc(hidden)]
    pub fn bare(text: &str) -> &str {
        let is_around =
            |it: char| it.is_whitespace() || "\"'`“”„‘’«»<>#=,;\u{200b}\u{feff}".contains(it);
        Some(text.trim_matches(is_around)).filter(|it| !it.is_empty()).unwrap_or(text)
    }

    /// The keys under which `text` may be stored.
    #[doc(hidden)]
    pub fn spellings(text: &str) -> Vec<String> {
        let bare = Self::bare(text);
        [vec![text.into(), bare.into(), bare.to_uppercase()], Self::plain(text).forms].concat()
    }

    /// True if `value` has this text as whole words.
    pub fn is_in(&self, value: &str) -> bool {
        let value = value.to_lowercase();
        let is_inner = |it: char| it.is_alphanumeric() && !is_unspaced(it);
        let is_word = |(at, word): (usize, &str)| {
            let before = &value[..at];
            let after = &value[at + word.len()..];
            // Among a million UUIDs, some have any number of four digits between their hyphens.
            let uuid_from =
                |back| Uuid::try_parse(value.get(at.checked_sub(back)?..)?.get(..36)?).ok();
            // These signs continue a mail address, if a letter or a digit is beyond them. Keys often join with `-`.
            let (before, after) = match word.contains('@') {
                true => (before.trim_end_matches(['.', '_', '+']), after.trim_start_matches('.')),
                false => (before, after),
            };
            (word.starts_with(is_unspaced) || !before.ends_with(is_inner))
                && (word.ends_with(is_unspaced) || !after.starts_with(is_inner))
                && [9, 14, 19].into_iter().find_map(uuid_from).is_none()
        };
        let has_word = |form: &String| value.match_indices(form.as_str()).any(is_word);
        // The names of streams and sends escape a `/` within a key.
        self.forms.iter().any(has_word)
            || (value.contains("%2f") && self.is_in(&value.replace("%2f", "/")))
    }

    /// `name: value`, if `value` has this text.
    pub(crate) fn match_in(&self, name: &str, value: &str) -> Option<String> {
        self.is_in(value).then(|| format!("{name}: {value:.200}"))
    }

    /// The caller, the tenant, the correlation id, the stream or the trace id of an event that has this text.
    pub fn match_in_origin(&self, meta: &EventMeta) -> Option<String> {
        let ids = [&meta.principal, &meta.tenant, &meta.correlation];
        let mut ids = ["caller", "tenant", "correlation"].into_iter().zip(ids);
        let trace = meta.trace.filter(|_| self.forms[0].len() >= 32);
        ids.find_map(|(name, id)| self.match_in(name, id.as_ref()?))
            .or_else(|| self.match_in("stream", meta.stream.as_str()))
            .or_else(|| self.match_in("trace", &trace?.to_traceparent()))
    }

    /// The first value or key of a map within `json` that has this text, as `field: value`. `name` stands for `json`
    /// itself. Encrypted bytes are left out.
    pub fn match_in_json(&self, name: &str, json: &Value) -> Option<String> {
        match json {
            Value::Null | Value::Bool(_) => None,
            Value::Number(number) => {
                let text = &self.forms[0];
                // Large integers would be equal as floats.
                let is_float = number.is_f64() || text.contains('.');
                (*text == number.to_string() || (is_float && text.parse().ok() == number.as_f64()))
                    .then(|| format!("{name}: {number}"))
            }
            Value::String(text) => self.match_in(name, text),
            Value::Array(items) => items.iter().find_map(|it| self.match_in_json(name, it)),
            Value::Object(fields) => {
                let is_personal = fields.len() == 2 && fields.contains_key("person");
                // A map is stored like a struct, so a plain word may be the name of a field.
                let is_word =
                    self.forms[0].chars().all(|it| it.is_alphabetic() || "_-".contains(it));
                let mut readable = fields.iter().filter(|it| !is_personal || it.0 != "encrypted");
                readable.find_map(|(key, value)| {
                    if !is_word && self.forms.iter().any(|it| it.eq_ignore_ascii_case(key)) {
                        return Some(format!("{name}: {key}"));
                    }
                    let field = self.field.as_ref().filter(|it| it.0 == stem(key));
                    field.map_or(self, |it| &it.1).match_in_json(key, value)
                })
            }
        }
    }
}

/// What `Order`, `order_id` and `orderId` have in common.
fn stem(field: &str) -> String {
    field.to_lowercase().replace(|it: char| !it.is_alphanumeric(), "").trim_end_matches("id").into()
}

/// True for the scripts of East and Southeast Asia, in which no space needs to end a word.
fn is_unspaced(letter: char) -> bool {
    matches!(u32::from(letter), 0xE00..0x10A0 | 0x1780..0x1800 | 0x2E80..0xFB00 | 0xFF66..)
}
