//! Splits texts into the words by which a search finds them.
//!
//! Unicode's rules find the words. In a script without spaces they return single characters, so each two neighbours
//! are a word too. That needs no dictionary, and a search finds a text however a reader would divide it.

use unicode_normalization::UnicodeNormalization;
use unicode_normalization::char::is_combining_mark;
use unicode_segmentation::UnicodeSegmentation;

use super::{IndexValues, encoded_key};

/// The words of some texts. An index method returns them, so that `List::search` can find the aggregate.
///
/// Case, accents and the width of characters do not matter. Spaces, punctuation and symbols divide words. A search
/// finds whole words, so `tea` does not find `teapot`. In scripts without spaces, such as Chinese and Thai, it finds any
/// part of a text.
///
/// # Example
/// ```
/// # use catga::prelude::*;
/// use catga::{States, Words};
/// # #[derive(Event, Serialize, Deserialize)]
/// # #[event(name = "post.written", stream = Post, key = id)]
/// # struct Written { id: u64 }
/// # #[derive(Clone, Debug, Default, Serialize, Deserialize)]
/// # struct Post { title: String, body: String }
///
/// #[aggregate(name = "post")]
/// impl Post {
/// #   fn written(&mut self, _event: &Written) {}
///     #[index]
///     fn text(&self) -> Words {
///         Words::of(&self.title).and(&self.body)
///     }
/// }
///
/// async fn find(posts: &States<Post>) -> Result<Vec<Post>, Fault> {
///     posts.all().search(Post::TEXT, "green tea").take(20).await
/// }
/// ```
#[derive(Clone, Debug, Default)]
pub struct Words {
    /// The encoded words. They may repeat.
    encoded: Vec<Vec<u8>>,
}

/// The [kind](super::IndexKey::Kind) of the values of an index that returns [`Words`].
#[derive(Debug)]
pub enum Word {}

impl Words {
    /// The words of `text`.
    pub fn of(text: &str) -> Self {
        Self::default().and(text)
    }

    /// Adds the words of a further `text`.
    #[must_use]
    pub fn and(mut self, text: &str) -> Self {
        let folded = folded(text);
        // The start and the end of the previous word, if it is a character of a script without spaces.
        let mut previous = None;
        for (start, word) in split(&folded) {
            let end = start + word.len();
            let is_unspaced = word.starts_with(may_lack_spaces);
            if let Some((pair_start, previous_end)) = previous
                && previous_end == start
                && is_unspaced
            {
                self.encoded.push(encoded_key(&&folded[pair_start..end]));
            }
            self.encoded.push(encoded_key(&word));
            previous = is_unspaced.then_some((start, end));
        }
        self
    }

    /// The different encoded words, in ascending order.
    #[doc(hidden)]
    pub fn into_encoded(mut self) -> Vec<Vec<u8>> {
        self.encoded.sort_unstable();
        self.encoded.dedup();
        self.encoded
    }
}

impl IndexValues for Words {
    type Parts = (Word, ());

    fn encode_values(&self, values: &mut Vec<Vec<u8>>) {
        values.extend_from_slice(&self.encoded);
    }

    fn describe_parts(description: &mut String) {
        description.push_str("Word;");
    }
}

/// Removes the differences that a search ignores.
fn folded(text: &str) -> String {
    if text.is_ascii() {
        return text.chars().map(|character| plain(character.to_ascii_lowercase())).collect();
    }
    // The way through upper case also equates `ß` with `ss`, and `ς` with `σ`.
    text.chars()
        .flat_map(set_apart)
        .nfkd()
        .filter(|character| !is_ignored(*character))
        .flat_map(char::to_lowercase)
        .flat_map(char::to_uppercase)
        .flat_map(char::to_lowercase)
        .map(plain)
        .nfc()
        .collect()
}

/// Puts spaces around a symbol or a control. Otherwise `№5` would be decomposed into the word `No5`, and a mark of the
/// writing direction would join the word before it.
fn set_apart(character: char) -> impl Iterator<Item = char> {
    /// The radicals of Chinese begin here. They are symbols, but stand for the characters of words.
    const RADICALS: char = '\u{2e80}';
    let is_in_word = character.is_alphanumeric()
        || is_combining_mark(character)
        || is_ignored(character)
        || character >= RADICALS;
    let space = (!is_in_word).then_some(' ');
    space.into_iter().chain([character]).chain(space)
}

/// Removes a stroke, which Unicode does not decompose, and punctuation, by which it would not divide `example.com`.
fn plain(character: char) -> char {
    match character {
        'đ' => 'd',
        'ł' => 'l',
        'ø' => 'o',
        _ if character.is_ascii_punctuation() => ' ',
        _ => character,
    }
}

/// True for the marks that writers may leave out. Those of other scripts distinguish words.
fn is_ignored(character: char) -> bool {
    let is_accent = matches!(character, '\u{300}'..='\u{36f}');
    let is_hebrew_point =
        matches!(character, '\u{591}'..='\u{5bd}' | '\u{5bf}' | '\u{5c1}' | '\u{5c2}' | '\u{5c7}');
    let is_arabic_sign = matches!(character, '\u{640}' | '\u{64b}'..='\u{655}' | '\u{670}');
    let is_invisible = matches!(character, '\u{ad}' | '\u{200d}' | '\u{2060}' | '\u{feff}');
    let is_variation = matches!(character, '\u{fe00}'..='\u{fe0f}' | '\u{e0100}'..='\u{e01ef}');
    is_accent || is_hebrew_point || is_arabic_sign || is_invisible || is_variation
}

/// The words of a folded text, each with its start.
fn split(folded: &str) -> impl Iterator<Item = (usize, &str)> {
    folded.unicode_word_indices().flat_map(|(start, word)| {
        // Unicode's rules keep a run of Katakana whole, although it may have several words.
        let parts = word.split_inclusive(|character| matches!(character, 'ァ'..='ヿ'));
        parts.scan(start, |next, part| {
            let start = *next;
            *next += part.len();
            Some((start, part))
        })
    })
}

/// False for the scripts before Thai, which all have spaces. Words of later scripts with spaces never touch.
fn may_lack_spaces(character: char) -> bool {
    character >= '\u{e00}'
}

#[cfg(test)]
mod tests {
    use super::*;

    fn finds(search: &str, text: &str) -> bool {
        let words = Words::of(text).into_encoded();
        let searched = Words::of(search).into_encoded();
        !searched.is_empty() && searched.iter().all(|word| words.contains(word))
    }

    #[test]
    fn a_search_ignores_case_accents_width_and_punctuation() {
        for (search, text) in [
            ("TEA green", "Green tea, 100 g"),
            ("creme", "Crème brûlée"),
            ("strasse", "Lange Straße"),
            ("οδοσ", "Οδός"),
            ("istanbul", "İstanbul"),
            ("abc 12", "ＡＢＣ－１２"),
            ("example", "ann@example.com"),
            ("acme", "Acme™"),
            ("123", "Счёт №123"),
            ("42", "\u{202a}42\u{202c}"),
            ("teapot", "tea\u{ad}pot"),
            ("lodz", "Łódź"),
            ("שלום", "\u{5e9}\u{5b8}\u{5c1}\u{5dc}\u{5d5}\u{5b9}\u{5dd}"),
            ("احمد", "أحمد"),
            ("l'eau", "de l’eau"),
            ("محمد", "مُحَمَّد"),
        ] {
            assert!(finds(search, text), "{search} in {text}");
        }
        assert!(!finds("tea", "teapot"));
        assert!(!finds("green tea", "black tea"));
        assert!(!finds("कल", "कुल"));
    }

    #[test]
    fn a_search_finds_any_part_of_a_text_without_spaces() {
        for (search, text) in [
            ("東京", "私は東京都に住む"),
            ("京", "東京"),
            ("葛飾", "葛\u{e0100}飾区"),
            ("日本", "\u{2f47}本"),
            ("カップ", "コーヒーカップ"),
            ("ｶｯﾌﾟ", "コーヒーカップ"),
            ("phone手机", "新的 Phone 手机壳"),
            ("ข้าว", "ฉันกินข้าวผัด"),
        ] {
            assert!(finds(search, text), "{search} in {text}");
        }
        assert!(!finds("東京", "京都の東"));
    }
}
