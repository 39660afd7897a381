//! Chooses the small adjacent segments that become one.

use crate::storage::archive::SealedSegment;

/// The most segments of one merge, which bounds its time.
pub(super) const SOURCES_MAX: usize = 8;

/// A merged file has at most this part of a segment's bytes, about as much as a compressed original.
const BYTES_PART: u64 = 4;

/// It has at most one record for so many bytes of a segment, since each takes memory while the file is written.
const BYTES_PER_RECORD: u64 = 32;

/// The longest beginning of `adjacent` that is worth a merge, if there is one.
///
/// None of its segments may have more than two thirds of its bytes. So a merge moves a record into a file that is
/// larger by half, which happens only a few times.
pub(super) fn sources(adjacent: &[SealedSegment], segment_bytes: u64) -> Option<&[SealedSegment]> {
    (2..=adjacent.len()).rev().map(|count| &adjacent[..count]).find(|sources| {
        let bytes: u64 = sources.iter().map(|sealed| sealed.length).sum();
        let records: u64 = sources.iter().map(SealedSegment::count).sum();
        bytes <= segment_bytes / BYTES_PART
            && records <= segment_bytes / BYTES_PER_RECORD
            && sources.iter().all(|sealed| 3 * sealed.length <= 2 * bytes)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_small_segments_of_similar_sizes_are_merged() {
        let merged = |last: u64, lengths: &[u64]| {
            let sealed =
                |&length: &u64| SealedSegment { first: 1, last, length, hash: 0, generation: 1 };
            sources(&lengths.iter().map(sealed).collect::<Vec<_>>(), 4000).map(<[_]>::len)
        };
        assert_eq!(merged(1, &[300, 300, 300, 300]), Some(3));
        assert_eq!(merged(60, &[300, 300, 300]), Some(2));
        assert_eq!(merged(1, &[400, 100]), None);
        assert_eq!(merged(1, &[400, 100, 100]), Some(3));
        assert_eq!(merged(1, &[100]), None);
    }
}
