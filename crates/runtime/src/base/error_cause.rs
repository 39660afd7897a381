//! The cause of an error: its text without the values that differ between items. A group with one cause is repaired in
//! bulk, so what tells causes apart stays: a status, the host of a URL, the name of a column, a nested message.

use std::net::Ipv6Addr;

const QUOTES: [(char, char); 6] =
    [('"', '"'), ('\'', '\''), ('`', '`'), ('“', '”'), ('‘', '’'), ('«', '»')];

/// A quoted text after these is a name of the program.
const BEFORE_NAME: &[&str] = &["field", "column", "constraint", "relation"];

/// A quoted text after these is an error itself, as in JSON or the output of `Debug`.
const BEFORE_ERROR: &[&str] =
    &["error:", "message:", "error\":", "message\":", "code\":", "reason\":", "detail\":"];

/// A number from 400 to 599 after these is a status of HTTP or SMTP.
const BEFORE_STATUS: &[&str] =
    &["status", "code", "error", "http", "failed", "answered", "responded", "returned"];

/// Replaces numbers, ids and addresses by `#`, and paths and quoted values by `…`.
pub(crate) fn cause(error: &str) -> String {
    let mut kept = String::new();
    let mut rest = error.trim();
    while let Some(first) = rest.chars().next() {
        let (part, after) = if let Some((text, close, after)) = quoted(rest, &kept) {
            let is_key = ends_with(&kept, &["{", ","]) && after.starts_with(':');
            let text = match is_key || ends_with(&kept, BEFORE_ERROR) {
                true => &cause(&text.replace("\\\"", "\"")),
                false if ends_with(&kept, BEFORE_NAME) => text,
                false => "…",
            };
            (format!("{first}{text}{close}"), after)
        } else if is_letter(first) || first == '/' {
            let (word, after) = rest.split_at(word_length(rest));
            (if is_status(&kept, word) { word.to_owned() } else { masked(word) }, after)
        } else {
            (first.to_string(), &rest[first.len_utf8()..])
        };
        kept += &part;
        rest = after;
    }
    kept
}

/// Chinese and Japanese have no blanks, so their characters are no part of an id beside them.
fn is_letter(c: char) -> bool {
    c.is_alphanumeric() && c < '\u{2e80}'
}

/// The length of the word, address, path or URL at the start of `text`.
fn word_length(text: &str) -> usize {
    let run =
        |signs: &str| text.split(|c| !is_letter(c) && !signs.contains(c)).next().unwrap_or("");
    let word = run("-_.+@/\\'");
    let with_colons = run(":");
    let word = match word.contains('/') || text[word.len()..].starts_with("://") {
        true => run("-_.+@/:?=&%#~"),
        false if with_colons.trim_end_matches(':').parse::<Ipv6Addr>().is_ok() => with_colons,
        false => word,
    };
    word.trim_end_matches(['.', ':']).len()
}

fn masked(word: &str) -> String {
    if let Some((scheme, rest)) = word.split_once("://") {
        let authority = rest.split(['/', '?']).next().unwrap_or(rest);
        let host = authority.rsplit('@').next().unwrap_or(authority);
        let labels = Vec::from_iter(host.split('.').map(masked));
        return format!("{scheme}://{}/…", labels.join("."));
    }
    // As in `cus_NffrFeUfNVaHib`.
    let is_random = |it: &str| it.contains(char::is_uppercase) && it.contains(char::is_lowercase);
    let is_id = word.rsplit_once('_').is_some_and(|(_, it)| it.len() > 12 && is_random(it));
    match word.split_once(['/', '\\']) {
        Some((first, _)) if word != "I/O" => masked(first) + "/…",
        _ if is_id || word.contains(|c| matches!(c, '0'..='9' | '@' | ':')) => "#".to_owned(),
        _ => word.to_owned(),
    }
}

fn is_status(before: &str, word: &str) -> bool {
    let label = before.trim_end_matches([' ', ':', '=', '(', '"']);
    matches!(word.parse(), Ok(400..600_u16)) && ends_with(label, BEFORE_STATUS)
}

fn ends_with(text: &str, endings: &[&str]) -> bool {
    let text = text.trim_end().as_bytes();
    let last = |count| &text[text.len().saturating_sub(count)..];
    endings.iter().any(|it| last(it.len()).eq_ignore_ascii_case(it.as_bytes()))
}

/// The quoted text at the start of `text`, its closing quote, and the rest. A quote within a word is an apostrophe.
fn quoted<'t>(text: &'t str, before: &str) -> Option<(&'t str, char, &'t str)> {
    let (open, close) = QUOTES.into_iter().find(|(open, _)| text.starts_with(*open))?;
    let text = text.strip_prefix(open).filter(|_| !before.ends_with(is_letter))?;
    let mut ends =
        text.match_indices(close).map(|(at, it)| (&text[..at], close, &text[at + it.len()..]));
    ends.find(|(inner, _, after)| !inner.ends_with('\\') && !after.starts_with(is_letter))
}

#[cfg(test)]
mod tests;
