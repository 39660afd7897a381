//! Fuzzes the parsers of stored texts with words that look like their formats.

use super::*;

#[test]
fn no_wording_breaks_the_format_of_a_stored_text() {
    catga_fuzz::target!(2000, 128, |input: &[u8]| {
        let parts = [WAIT, " ms)", QUOTE, "`", "@", "7", "é", "overloaded", " was cancelled"];
        let part = |byte: &u8| parts[usize::from(*byte) % parts.len()];
        let words: String = input.iter().map(part).collect();
        crate::base::error_pattern::pattern(&(words.clone() + &String::from_utf8_lossy(input)));
        assert!(split_message_name(&words).is_none_or(|(name, _)| words.starts_with(name)));
        assert!(
            split_name(&words)
                .is_none_or(|split| [split.before, split.name, split.after].join("`") == words)
        );
        let answer = cancel_reason::message(&"k", &cancel_reason::private(&words), true);
        assert_eq!(cancel_reason::public_part(&answer), "saga k was cancelled");
    });
}
