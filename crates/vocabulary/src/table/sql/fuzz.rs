use catga_fuzz::Choices;

use super::{check_query, schema_hash};

const WORDS: [&str; 16] = [
    "select", "$1", "$2", "'a -- ;'", "'it''s'", "\"b$9\"", "`c`", "from", "a", ",", "(", "-", "/",
    "::text", "?", ";",
];

const GAPS: [&str; 5] = [" ", "\n", "\r\n\t", " -- ; $9 '\n", "/* ? ' */"];

#[test]
fn comments_and_blanks_do_not_change_a_statement() {
    catga_fuzz::target!(10_000, 128, |input: &[u8]| {
        let mut choices = Choices::new(input);
        let words: Vec<_> = (0..choices.below(12)).map(|_| *choices.one_of(&WORDS)).collect();
        let plain = words.join(" ");
        let mut other = String::new();
        for word in &words {
            other += *choices.one_of(&GAPS);
            other += word;
        }
        assert_eq!(schema_hash(&plain), schema_hash(&other), "{plain:?} and {other:?}");
        assert_eq!(check_query(&plain, 2), check_query(&other, 2), "{plain:?} and {other:?}");
        let mut changed = other.into_bytes();
        choices.change(&mut changed);
        let changed = String::from_utf8_lossy(&changed);
        schema_hash(&changed);
        let _ = check_query(&changed, 2);
    });
}
