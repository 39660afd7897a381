//! Fuzzes [`SearchText`]: a search for any text must find that text.

use super::SearchText;

#[test]
fn any_text_finds_itself() {
    catga_fuzz::target!(1_000, 64, |input: &[u8]| {
        let text = String::from_utf8_lossy(input);
        assert!(SearchText::new(&text).is_in(SearchText::bare(&text)), "{text:?}");
    });
}
