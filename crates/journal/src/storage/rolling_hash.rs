use catga_vocabulary::payload_hash;

/// Extends the rolling hash of a sequence by its next part. It is stored on disk and compared
/// between nodes, so it must never change.
pub(crate) fn extend_hash(hash: u64, part: &[u8]) -> u64 {
    let mut both = [0; 16];
    both[..8].copy_from_slice(&hash.to_le_bytes());
    both[8..].copy_from_slice(&payload_hash(part).to_le_bytes());
    payload_hash(&both)
}
