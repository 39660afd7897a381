/// The cause of an error: its text without numbers, ids and quoted parts, which differ between events.
pub(crate) fn cause(error: &str) -> String {
    let mut cause = String::new();
    let mut rest = error.trim();
    while let Some(first) = rest.chars().next() {
        let taken = if let Some(quoted) = quoted(rest, cause.chars().last()) {
            cause.push(first);
            cause.push('…');
            cause.push(first);
            quoted
        } else if is_word(first) {
            let end = rest.find(|c| !is_word(c)).unwrap_or(rest.len());
            let word = &rest[..end];
            match word.contains(|c: char| c.is_ascii_digit()) {
                true => cause.push('#'),
                false => cause.push_str(word),
            }
            end
        } else {
            cause.push(first);
            first.len_utf8()
        };
        rest = &rest[taken..];
    }
    cause
}

fn is_word(c: char) -> bool {
    c.is_alphanumeric() || matches!(c, '-' | '_')
}

/// The length of the quoted text at the start of `text`, with its quotes. A quote after a letter is an apostrophe.
fn quoted(text: &str, before: Option<char>) -> Option<usize> {
    let quote = text.chars().next().filter(|first| matches!(first, '"' | '\'' | '`'))?;
    if before.is_some_and(char::is_alphanumeric) {
        return None;
    }
    text[1..].find(quote).map(|end| end + 2)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_of_one_cause_differ_in_numbers_ids_and_quoted_parts() {
        for (error, expected) in [
            ("connection refused (os error 111)", "connection refused (os error #)"),
            ("order 01a2a044-0f57-7336 isn't there", "order # isn't there"),
            ("no such file: \"/a b/1.txt\"", "no such file: \"…\""),
            ("`sku-7` costs 3.50 €", "`…` costs #.# €"),
            ("the mail 'ann' can't be sent", "the mail '…' can't be sent"),
            ("an open \" quote", "an open \" quote"),
            ("", ""),
        ] {
            assert_eq!(cause(error), expected);
        }
        assert!(cause(&("ä".repeat(500) + ": timed out")).ends_with("timed out"));
    }
}
