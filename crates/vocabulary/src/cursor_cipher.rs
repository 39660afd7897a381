//! Encrypts the cursors of pages, since a list may be sorted by a value that its reply omits, such as a salary.
//!
//! AES-SIV (RFC 5297) needs no randomness, so a cursor is the same on each node. Its tag also keeps a client from making
//! cursors, with which it could find a hidden value by bisection.
//!
//! The text is hexadecimal: the tag, and then the encrypted content with its padding.

use aes_siv::{KeyInit, siv::Aes128Siv};

use crate::HashKey;

/// The content is padded to a multiple of this, since the length of a number's key tells its magnitude.
const PADDED_BYTES: usize = 32;

/// The first byte of the padding. Zeros follow it.
const PADDING: u8 = 0x80;

const NO_HEADERS: [&[u8]; 0] = [];

/// Encrypts and decrypts the cursors of one journal.
#[derive(Clone, Copy, Debug)]
pub struct CursorCipher {
    secret: HashKey,
}

impl CursorCipher {
    /// A cipher whose key derives from `secret`.
    pub fn new(secret: HashKey) -> Self {
        Self { secret }
    }

    /// The text of the cursor with this `content`.
    pub fn encrypt(&self, mut content: Vec<u8>) -> String {
        content.push(PADDING);
        content.resize(content.len().next_multiple_of(PADDED_BYTES), 0);
        let encrypted = self.siv().encrypt(NO_HEADERS, &content);
        hex::encode(encrypted.expect("only too many headers fail"))
    }

    /// The content of a cursor. `None` unless a cipher with the same secret has written `text`.
    pub fn decrypt(&self, text: &str) -> Option<Vec<u8>> {
        let mut content = self.siv().decrypt(NO_HEADERS, &hex::decode(text).ok()?).ok()?;
        let len = content.iter().rposition(|byte| *byte == PADDING)?;
        content.truncate(len);
        Some(content)
    }

    fn siv(&self) -> Aes128Siv {
        // The secret also hashes the names of streams, none of which has the byte 0xff.
        let mut key = [0; 32];
        key[..16].copy_from_slice(&self.secret.hash_bytes(b"\xffcursor tag").to_le_bytes());
        key[16..].copy_from_slice(&self.secret.hash_bytes(b"\xffcursor stream").to_le_bytes());
        Aes128Siv::new(&key.into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cursor_is_decrypted_only_unchanged_and_with_its_secret() {
        let cipher = CursorCipher::new(HashKey([1, 2]));
        for len in 0..70 {
            for byte in [0, PADDING] {
                let text = cipher.encrypt(vec![byte; len]);
                assert_eq!(text.len(), 2 * (len / 32 * 32 + 48));
                assert_eq!(cipher.decrypt(&text), Some(vec![byte; len]));
                assert_eq!(CursorCipher::new(HashKey([1, 3])).decrypt(&text), None);
                for at in 0..text.len() {
                    let digit = if text[at..].starts_with('0') { '1' } else { '0' };
                    let changed = format!("{}{digit}{}", &text[..at], &text[at + 1..]);
                    assert_eq!(cipher.decrypt(&changed), None);
                    assert_eq!(cipher.decrypt(&text[..at]), None);
                }
            }
        }
    }

    #[test]
    fn the_cursor_of_an_earlier_release_is_decrypted() {
        let text = "87958dcb9c94f6c15a074756177494fc454aa519ad9c6e3151b8b0760cb9fc384eba7c4c42d109d8e6cf8d4e70a0ec93";
        assert_eq!(CursorCipher::new(HashKey([1, 2])).decrypt(text), Some(b"salary".to_vec()));
    }
}
