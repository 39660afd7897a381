//! Turns the bytes of a file into text, however an editor has saved it.

use std::borrow::Cow;
use std::fmt;
use std::io::{self, Read};
use std::path::Path;

/// The size limit of a text file.
pub const TEXT_FILE_BYTES_MAX: u64 = 1 << 20;

/// The byte-order mark.
const MARK: char = '\u{feff}';

/// The error for bytes that [`decode_text`] cannot read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct UnknownEncoding;

impl fmt::Display for UnknownEncoding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(
            "it is not text in UTF-8, or in UTF-16 with a byte-order mark; save it as UTF-8",
        )
    }
}

impl std::error::Error for UnknownEncoding {}

impl From<UnknownEncoding> for io::Error {
    fn from(error: UnknownEncoding) -> Self {
        Self::new(io::ErrorKind::InvalidData, error)
    }
}

/// Decodes UTF-8, or UTF-16 with a byte-order mark. The text has no mark, and keeps its lines.
///
/// ```
/// assert_eq!(catga_host::decode_text(b"\xff\xfea\0\n\0"), Ok("a\n".to_owned()));
/// ```
///
/// # Errors
/// When the bytes have another encoding.
pub fn decode_text(bytes: &[u8]) -> Result<String, UnknownEncoding> {
    let (text, is_exact) = decode_lossy(bytes);
    // A tool may have put its mark before that of another.
    if is_exact { Ok(text.trim_start_matches(MARK).to_owned()) } else { Err(UnknownEncoding) }
}

/// Returns the text with its malformed parts replaced, and whether it is what was saved.
pub(crate) fn decode_lossy(bytes: &[u8]) -> (Cow<'_, str>, bool) {
    let (text, _, is_malformed) = encoding_rs::UTF_8.decode(bytes);
    // UTF-32, and UTF-16 without a mark, are not malformed: they decode with NULs between their letters.
    let is_exact = !is_malformed && !text.contains('\0');
    (text, is_exact)
}

/// Decodes as [`decode_text`] does, without empty lines and blanks around lines, and with `\n` between them.
///
/// ```
/// assert_eq!(catga_host::saved_text(b"\xef\xbb\xbfa token \r\n"), Ok("a token".to_owned()));
/// ```
///
/// # Errors
/// As for [`decode_text`].
pub fn saved_text(bytes: &[u8]) -> Result<String, UnknownEncoding> {
    decode_text(bytes).map(|text| trim_lines(&text))
}

/// Reads the file at `path` as [`saved_text`] does. Blocks.
///
/// # Errors
/// As for [`read_verbatim_text`].
pub fn read_text(path: &Path) -> io::Result<String> {
    read_verbatim_text(path).map(|text| trim_lines(&text))
}

/// Reads the file at `path` as [`decode_text`] does, so that errors can name its lines. Blocks.
///
/// # Errors
/// When the file cannot be read, is larger than 1 MiB, or has an unknown encoding.
pub fn read_verbatim_text(path: &Path) -> io::Result<String> {
    Ok(decode_text(&read_bytes(path)?)?)
}

pub(crate) fn read_bytes(path: &Path) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    std::fs::File::open(path)?.take(TEXT_FILE_BYTES_MAX + 1).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > TEXT_FILE_BYTES_MAX {
        return Err(io::Error::other("it is larger than 1 MiB"));
    }
    Ok(bytes)
}

pub(crate) fn trim_lines(text: &str) -> String {
    let lines = text.split(['\r', '\n']).map(str::trim).filter(|line| !line.is_empty());
    lines.collect::<Vec<_>>().join("\n")
}

/// The value of a setting without the blanks, line ends and byte-order marks around it. `URL=$(cat file)` puts the
/// mark of the file into the variable.
pub fn trimmed(value: &str) -> &str {
    value.trim_matches(|character: char| character.is_whitespace() || character == MARK)
}

/// The JSON of a message without its byte-order mark. Between systems, JSON is always UTF-8 (RFC 8259, 8.1).
pub fn without_mark(json: &[u8]) -> &[u8] {
    json.strip_prefix(b"\xef\xbb\xbf").unwrap_or(json)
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

    fn read(bytes: &[u8]) -> Result<String, String> {
        let file = tempfile::NamedTempFile::new().expect("a file");
        std::fs::write(&file, bytes).expect("written");
        read_text(file.path()).map_err(|error| error.to_string())
    }

    #[test]
    fn the_formatting_of_an_editor_is_ignored() {
        let windows = "\u{feff}one\r\ntwö\r\n";
        for saved in [
            "one\ntwö".into(),
            "\r\n  one \t\rtwö\r".into(),
            "one\n\n\u{a0}twö\u{2028}\n".into(),
            windows.into(),
            format!("\u{feff}{windows}").into(),
            utf16(windows, u16::to_le_bytes),
            utf16(windows, u16::to_be_bytes),
        ] {
            assert_eq!(read(&saved), Ok("one\ntwö".to_owned()), "{saved:?}");
        }
    }

    #[test]
    fn other_encodings_are_rejected() {
        for saved in [
            b"caf\xe9".to_vec(),
            utf16("secret", u16::to_le_bytes),
            utf16("secret", u16::to_be_bytes),
            utf32("\u{feff}secret", u32::to_le_bytes),
            utf32("\u{feff}secret", u32::to_be_bytes),
        ] {
            assert_eq!(read(&saved), Err(UnknownEncoding.to_string()), "{saved:?}");
        }
    }

    #[test]
    fn a_file_has_at_most_one_mebibyte() {
        assert_eq!(read(&vec![b'a'; 1 << 20]).map(|text| text.len()), Ok(1 << 20));
        assert_eq!(read(&vec![b'a'; (1 << 20) + 1]), Err("it is larger than 1 MiB".to_owned()));
    }
}
