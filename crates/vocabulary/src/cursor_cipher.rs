//! Encrypts the cursors of pages, since a list may be sorted by a value that its reply omits, such as a salary.
//!
//! The construction is SIV with SipHash-2-4 of 128 bits, which each build has: the *tag* is a keyed hash of the
//! content, and a second key makes the key stream from the tag. So a cursor needs no randomness, and is the same on
//! each node. The tag also keeps a client from making cursors, with which it could find a hidden value by
//! bisection.
//!
//! The text is hexadecimal: the encrypted content with its padding, and then the tag.

use crate::HashKey;

/// The content is padded to a multiple of this, since the length of a number's key tells its magnitude.
const PADDED_BYTES: usize = 32;

/// The first byte of the padding. Zeros follow it.
const PADDING: u8 = 0x80;

/// Encrypts and decrypts the cursors of one journal.
#[derive(Clone, Copy, Debug)]
pub struct CursorCipher {
    tag_key: HashKey,
    stream_key: HashKey,
}

impl CursorCipher {
    /// Derives its keys from `secret`.
    pub fn new(secret: HashKey) -> Self {
        // The secret also hashes the names of streams, none of which has the byte 0xff.
        let derive = |purpose: &[u8]| {
            let hash = secret.hash_bytes(purpose);
            HashKey([hash as u64, (hash >> 64) as u64])
        };
        Self { tag_key: derive(b"\xffcursor tag"), stream_key: derive(b"\xffcursor stream") }
    }

    /// The text of the cursor with this `content`.
    pub fn encrypt(&self, mut content: Vec<u8>) -> String {
        content.push(PADDING);
        content.resize(content.len().next_multiple_of(PADDED_BYTES), 0);
        let tag = self.tag_key.hash_bytes(&content);
        self.apply_stream(tag, &mut content);
        content.extend(tag.to_le_bytes());
        hex::encode(content)
    }

    /// The content of a cursor. `None` unless a cipher with the same secret has written `text`.
    pub fn decrypt(&self, text: &str) -> Option<Vec<u8>> {
        let mut content = hex::decode(text).ok()?;
        let (encrypted, tag) = content.split_last_chunk_mut::<16>()?;
        let tag = u128::from_le_bytes(*tag);
        self.apply_stream(tag, encrypted);
        // The bytes are not compared one by one, so the time does not tell how many are right.
        if self.tag_key.hash_bytes(encrypted) ^ tag != 0 {
            return None;
        }
        let len = encrypted.iter().rposition(|byte| *byte == PADDING)?;
        content.truncate(len);
        Some(content)
    }

    fn apply_stream(&self, tag: u128, bytes: &mut [u8]) {
        for (block, number) in bytes.chunks_mut(16).zip(0_u64..) {
            let stream = self.stream_key.hash([tag as u64, (tag >> 64) as u64, number]);
            for (byte, mask) in block.iter_mut().zip(stream.to_le_bytes()) {
                *byte ^= mask;
            }
        }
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
        let text = "a83158ed2b57a70ab7ee0d73c919a9ad8ab6481f4bcbf9144c7ab51eb40d901c47950c97fa4be3aa768a380797f489b4";
        assert_eq!(CursorCipher::new(HashKey([1, 2])).decrypt(text), Some(b"salary".to_vec()));
    }
}
