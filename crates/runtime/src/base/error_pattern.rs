//! Reduces the text of an error to its *pattern*, by masking the values that differ from item to item. Operators
//! see a pattern under the name "cause".
//!
//! For example, `order 17 isn't there` and `order 18 isn't there` both become `order # isn't there`. Operators see
//! failed items grouped by pattern, and repair a whole group at once. So the pattern keeps the details that may call
//! for a different repair: a status code, the host of a URL, the name of a column, and the message of a nested error.

#[cfg(test)]
mod tests;

use std::net::Ipv6Addr;

/// The pairs of an opening and a closing quote.
const QUOTES: [(char, char); 6] =
    [('"', '"'), ('\'', '\''), ('`', '`'), ('“', '”'), ('‘', '’'), ('«', '»')];

/// After one of these words, a quoted text is a name in the program's code or schema, and is kept.
const BEFORE_NAME: &[&str] = &["field", "column", "constraint", "relation"];

/// After one of these labels, a quoted text is a nested error, as in JSON or in the output of `Debug`.
const BEFORE_ERROR: &[&str] =
    &["error:", "message:", "error\":", "message\":", "code\":", "reason\":", "detail\":"];

/// After one of these words, a number from 400 to 599 is a status of HTTP or SMTP, and is kept.
const BEFORE_STATUS: &[&str] =
    &["status", "code", "error", "http", "failed", "answered", "responded", "returned"];

/// A quoted text at the start of a longer text.
struct Quoted<'t> {
    /// The text between the quotes.
    inner: &'t str,
    close: char,
    /// The text after the closing quote.
    after: &'t str,
}

/// Returns `error` with `#` in place of numbers, ids and addresses, and `…` in place of paths and quoted values.
pub(crate) fn pattern(error: &str) -> String {
    let mut kept = String::new();
    let mut rest = error.trim();
    // Each round consumes a quoted text, a word, or one other character.
    while let Some(first) = rest.chars().next() {
        if let Some(quoted) = quoted(rest, &kept) {
            let inner = masked_quote(&kept, &quoted);
            kept.push(first);
            kept.push_str(&inner);
            kept.push(quoted.close);
            rest = quoted.after;
        } else if is_word_char(first) || first == '/' {
            let (word, after) = rest.split_at(word_length(rest));
            if is_status(&kept, word) {
                kept.push_str(word);
            } else {
                kept.push_str(&masked_word(word));
            }
            rest = after;
        } else {
            kept.push(first);
            rest = &rest[first.len_utf8()..];
        }
    }
    kept
}

/// What the pattern keeps of the text within `quoted`, which follows the text `before`.
fn masked_quote(before: &str, quoted: &Quoted<'_>) -> String {
    let is_json_key = ends_with_any(before, &["{", ","]) && quoted.after.starts_with(':');
    if is_json_key || ends_with_any(before, BEFORE_ERROR) {
        // Keep the words, and mask only the values among them. Nested quotes are escaped, so unescape them first.
        pattern(&quoted.inner.replace("\\\"", "\""))
    } else if ends_with_any(before, BEFORE_NAME) {
        quoted.inner.to_owned()
    } else {
        "…".to_owned()
    }
}

/// True for a letter or a digit that comes before the Chinese and Japanese scripts in Unicode. Those scripts are
/// written without blanks: if they counted, an id would form one word with the whole sentence around it.
fn is_word_char(c: char) -> bool {
    c.is_alphanumeric() && c < '\u{2e80}'
}

/// The length in bytes of the word, address, path or URL at the start of `text`.
fn word_length(text: &str) -> usize {
    // The longest prefix of `text` that consists of letters, digits and `signs`.
    let prefix_with =
        |signs: &str| text.split(|c| !is_word_char(c) && !signs.contains(c)).next().unwrap_or("");
    let plain = prefix_with("-_.+@/\\'");
    let with_colons = prefix_with(":");

    let is_path_or_url = plain.contains('/') || text[plain.len()..].starts_with("://");
    let word = if is_path_or_url {
        prefix_with("-_.+@/:?=&%#~")
    } else if with_colons.trim_end_matches(':').parse::<Ipv6Addr>().is_ok() {
        with_colons
    } else {
        plain
    };
    // A full stop or a colon at the end belongs to the sentence.
    word.trim_end_matches(['.', ':']).len()
}

/// What the pattern keeps of a word, an address, a path or a URL.
fn masked_word(word: &str) -> String {
    // A URL keeps its scheme and its host, and loses its credentials, its path and its query.
    if let Some((scheme, rest)) = word.split_once("://") {
        let authority = rest.split(['/', '?']).next().unwrap_or(rest);
        let host = authority.rsplit('@').next().unwrap_or(authority);
        let labels = Vec::from_iter(host.split('.').map(masked_word));
        return format!("{scheme}://{}/…", labels.join("."));
    }

    // A path or the name of a stream keeps its first segment, as in `user/…`.
    if let Some((first, _)) = word.split_once(['/', '\\'])
        && word != "I/O"
    {
        return masked_word(first) + "/…";
    }

    let is_number_or_address = word.contains(|c| matches!(c, '0'..='9' | '@' | ':'));
    if is_number_or_address || is_random_id(word) { "#".to_owned() } else { word.to_owned() }
}

/// True for an id such as `cus_NffrFeUfNVaHib`, which may have no digit: a prefix, and a long suffix in mixed case.
fn is_random_id(word: &str) -> bool {
    let Some((_, suffix)) = word.rsplit_once('_') else { return false };
    suffix.len() > 12 && suffix.contains(char::is_uppercase) && suffix.contains(char::is_lowercase)
}

/// True if `word`, after the text `before`, is a status such as the `503` in `status: 503`.
fn is_status(before: &str, word: &str) -> bool {
    let label = before.trim_end_matches([' ', ':', '=', '(', '"']);
    matches!(word.parse(), Ok(400..600_u16)) && ends_with_any(label, BEFORE_STATUS)
}

/// True if `text` ends with one of `endings`, ignoring ASCII case and trailing whitespace.
fn ends_with_any(text: &str, endings: &[&str]) -> bool {
    let text = text.trim_end().as_bytes();
    let last = |count| &text[text.len().saturating_sub(count)..];
    endings.iter().any(|ending| last(ending.len()).eq_ignore_ascii_case(ending.as_bytes()))
}

/// The quoted text with which `text` begins, if its quote is also closed. `before` is the text that precedes `text`.
///
/// A quote within a word is an apostrophe, as in `isn't`. It neither opens nor closes a quoted text.
fn quoted<'t>(text: &'t str, before: &str) -> Option<Quoted<'t>> {
    let (open, close) = QUOTES.into_iter().find(|(open, _)| text.starts_with(*open))?;
    if before.ends_with(is_word_char) {
        return None;
    }

    let text = text.strip_prefix(open)?;
    text.match_indices(close).find_map(|(at, quote)| {
        let inner = &text[..at];
        let after = &text[at + quote.len()..];
        let is_escaped = inner.ends_with('\\');
        let is_apostrophe = after.starts_with(is_word_char);
        (!is_escaped && !is_apostrophe).then_some(Quoted { inner, close, after })
    })
}
