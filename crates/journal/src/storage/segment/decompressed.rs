use zstd::zstd_safe::{MAGICNUMBER, find_frame_compressed_size};

use super::frame::ALIGN;

/// The bytes of a file or of a piece of one, with its compressed blocks expanded, for tests that search a disk.
pub fn decompressed(file: &[u8]) -> Vec<u8> {
    let mut plain = Vec::new();
    let mut copied = 0;
    for at in (0..file.len()).step_by(ALIGN as usize) {
        if at >= copied
            && file[at..].first_chunk() == Some(&MAGICNUMBER.to_le_bytes())
            && let Ok(length) = find_frame_compressed_size(&file[at..])
            && let Ok(block) = zstd::bulk::decompress(&file[at..at + length], super::PAYLOAD_MAX)
        {
            plain.extend_from_slice(&file[copied..at]);
            plain.extend_from_slice(&block);
            copied = at + length;
        }
    }
    plain.extend_from_slice(&file[copied..]);
    plain
}
