//! Says which shard has the key of a value. Shard 0 writes no mark, like an application without shards.

use bytes::Bytes;

/// Precedes the number of the shard, big-endian. It is a format. One in 10^19 ciphertexts begins so by chance.
const MARK: &[u8; 8] = b"\xffshard\xff\x01";

/// Marks `ciphertext` as a value of `shard`.
#[doc(hidden)]
pub fn add_shard_mark(shard: u16, ciphertext: Bytes) -> Bytes {
    match shard {
        0 => ciphertext,
        _ => [&MARK[..], &shard.to_be_bytes(), &ciphertext].concat().into(),
    }
}

/// The number of the shard that has encrypted a value, and the ciphertext.
#[doc(hidden)]
pub fn split_shard_mark(encrypted: &[u8]) -> (u16, &[u8]) {
    let marked = encrypted.strip_prefix(MARK).and_then(<[u8]>::split_first_chunk);
    marked.map_or((0, encrypted), |(shard, rest)| (u16::from_be_bytes(*shard), rest))
}
