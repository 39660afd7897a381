//! Reads text files as editors save them, with byte-order marks, trailing blanks and any line ends.

#[cfg(test)]
mod fuzz;

use std::fmt;
use std::io::{self, Read};
use std::path::Path;

/// The size limit of a text file.
const FILE_BYTES_MAX: u64 = 1 << 20;

/// The byte-order mark in UTF-8.
const MARK: &[u8] = b"\xef\xbb\xbf";

/// The encoding of a text that is not UTF-8.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NotUtf8 {
    /// UTF-16, in either byte order.
    Utf16,
    /// UTF-32, in either byte order.
    Utf32,
    /// Another encoding, or binary data.
    Unknown,
}

impl NotUtf8 {
    /// Detects UTF-16 and UTF-32, by a byte-order mark or an ASCII character at the beginning (RFC 4627,
    /// 3).
    pub fn of(bytes: &[u8]) -> Option<Self> {
        match bytes {
            [0, 0, 0xfe, 0xff, ..] | [0xff, 0xfe, 0, 0, ..] => Some(Self::Utf32),
            [0, 0, 0, _, ..] | [_, 0, 0, 0, ..] => Some(Self::Utf32),
            [0xfe, 0xff, ..] | [0xff, 0xfe, ..] | [0, _, ..] | [_, 0, ..] => Some(Self::Utf16),
            _ => None,
        }
    }
}

impl fmt::Display for NotUtf8 {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Utf16 => "it is encoded as UTF-16, and must be UTF-8",
            Self::Utf32 => "it is encoded as UTF-32, and must be UTF-8",
            Self::Unknown => "it is not encoded as UTF-8",
        })
    }
}

impl std::error::Error for NotUtf8 {}

/// Removes the byte-order mark of UTF-8.
pub fn without_mark(bytes: &[u8]) -> &[u8] {
    bytes.strip_prefix(MARK).unwrap_or(bytes)
}

/// Decodes the text of a file: without a byte-order mark, empty lines and blanks around lines, and with
/// `\n` between them.
///
/// ```
/// # use catga_host::{NotUtf8, saved_text};
/// assert_eq!(saved_text(b"\xef\xbb\xbfa token \r\n"), Ok("a token".to_owned()));
/// assert_eq!(saved_text(b"\xff\xfea\0"), Err(NotUtf8::Utf16));
/// ```
///
/// # Errors
/// When it is not encoded in UTF-8.
pub fn saved_text(bytes: &[u8]) -> Result<String, NotUtf8> {
    if let Some(encoding) = NotUtf8::of(bytes) {
        return Err(encoding);
    }
    let text = str::from_utf8(without_mark(bytes)).map_err(|_| NotUtf8::Unknown)?;
    let lines = text.split(['\r', '\n']).map(str::trim).filter(|line| !line.is_empty());
    Ok(lines.collect::<Vec<_>>().join("\n"))
}

/// Reads the file at `path` as [`saved_text`] does. It blocks.
///
/// # Errors
/// When the file cannot be read, is larger than 1 MiB, or is not encoded in UTF-8.
pub fn read_text(path: &Path) -> io::Result<String> {
    saved_text(&read_bytes(path)?)
        .map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))
}

pub(crate) fn read_bytes(path: &Path) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    std::fs::File::open(path)?.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > FILE_BYTES_MAX {
        return Err(io::Error::other("it is larger than 1 MiB"));
    }
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn utf16(text: &str, bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
        text.encode_utf16().flat_map(bytes).collect()
    }

    fn utf32(text: &str, bytes: fn(u32) -> [u8; 4]) -> Vec<u8> {
        text.chars().map(u32::from).flat_map(bytes).collect()
    }

    #[test]
    fn the_formatting_of_an_editor_is_ignored() {
        for saved in [
            "one\ntwo",
            "one\ntwo\n",
            "\u{feff}one\r\ntwo\r\n",
            "\r\n  one \t\rtwo\r",
            "one\n\n\u{a0}two\u{2028}\n",
        ] {
            assert_eq!(saved_text(saved.as_bytes()), Ok("one\ntwo".to_owned()), "{saved:?}");
        }
        assert_eq!(saved_text(b""), Ok(String::new()));
        assert_eq!(saved_text(MARK), Ok(String::new()));
    }

    #[test]
    fn other_encodings_are_detected() {
        for text in ["{}", "\u{feff}{}", "\u{feff}é"] {
            for bytes in [u16::to_be_bytes, u16::to_le_bytes] {
                assert_eq!(saved_text(&utf16(text, bytes)), Err(NotUtf8::Utf16), "{text}");
            }
            for bytes in [u32::to_be_bytes, u32::to_le_bytes] {
                assert_eq!(saved_text(&utf32(text, bytes)), Err(NotUtf8::Utf32), "{text}");
            }
        }
        assert_eq!(saved_text(b"caf\xe9"), Err(NotUtf8::Unknown));
    }

    #[test]
    fn an_invalid_text_file_is_an_error() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("token");
        let rejected = |bytes: &[u8]| {
            std::fs::write(&path, bytes).expect("written");
            read_text(&path).map_err(|error| error.to_string())
        };
        assert_eq!(rejected(b"\xef\xbb\xbfsecret\r\n"), Ok("secret".to_owned()));
        let encoding = "it is encoded as UTF-16, and must be UTF-8";
        assert_eq!(rejected(b"\xff\xfes\0"), Err(encoding.to_owned()));
        assert_eq!(rejected(&vec![b'a'; 1 << 20]).map(|text| text.len()), Ok(1 << 20));
        assert_eq!(rejected(&vec![b'a'; (1 << 20) + 1]), Err("it is larger than 1 MiB".to_owned()));
    }
}
