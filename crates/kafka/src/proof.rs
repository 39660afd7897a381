//! The proofs of bookmarks. The journal stores them, so their formats never change.
//!
//! A *plain* proof is a hash of the record right before the bookmark. A *marked* one has 28 bits of [`MARK`], 12 bits
//! for the offsets without records that lie between its record and the bookmark, and the last 24 bits of that hash.
//! A bookmark before all records has the offset at which the inbox has found the partition to begin, plus one.

use catga_broker::{Bookmark, BrokerMessage};
use rdkafka::Timestamp;

const MARK: u64 = 0xca7_6a4f;
const GAP_MAX: u64 = 0xfff;
const HASH: u64 = 0xff_ffff;

/// What a record before a bookmark says about it.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Comparison {
    Same,
    /// The bookmark has no proof that can be compared.
    Unknown,
    Different,
}

/// The proof of the bookmark right after `message`.
pub(crate) fn of(message: &BrokerMessage, time: Timestamp) -> u64 {
    let hash = Bookmark::proof_of(message, time.to_millis().unwrap_or(-1).cast_unsigned());
    // Stored bookmarks may have a hash of the producer's time of such a record, which librdkafka does not tell.
    if matches!(time, Timestamp::LogAppendTime(_)) { marked(0, hash) } else { hash }
}

/// The proof of the bookmark before all records, in a partition whose oldest offset is `first`.
pub(crate) fn of_beginning(first: u64) -> u64 {
    first.saturating_add(1)
}

/// The first offset whose removal is a loss; none if the inbox has never opened the partition.
pub(crate) fn first_wanted(bookmark: Bookmark) -> Option<u64> {
    if bookmark.offset > 0 { Some(bookmark.offset) } else { bookmark.proof.checked_sub(1) }
}

/// The bookmark at the later `offset`, if there is no record between the two.
pub(crate) fn moved(from: Bookmark, offset: u64) -> Bookmark {
    let gap = gap(from.proof).unwrap_or(0).saturating_add(offset - from.offset);
    let proof = if from.proof == 0 || gap > GAP_MAX { 0 } else { marked(gap, from.proof) };
    Bookmark { offset, proof }
}

/// The offset of the record that proves `bookmark`.
pub(crate) fn witness(bookmark: Bookmark) -> Option<u64> {
    bookmark.offset.checked_sub(1 + gap(bookmark.proof).unwrap_or(0))
}

/// Compares `bookmark` with a record at or after its [`witness`], which has this `offset` and this `proof`.
pub(crate) fn compare(bookmark: Bookmark, offset: u64, proof: u64) -> Comparison {
    let bits = match (gap(bookmark.proof), gap(proof)) {
        _ if bookmark.proof == 0 => return Comparison::Unknown,
        (None, Some(_)) => return Comparison::Unknown,
        (None, None) => u64::MAX,
        (Some(_), _) => HASH,
    };
    if witness(bookmark) == Some(offset) && bookmark.proof & bits == proof & bits {
        Comparison::Same
    } else {
        Comparison::Different
    }
}

fn marked(gap: u64, hash: u64) -> u64 {
    MARK << 36 | gap << 24 | hash & HASH
}

/// None for a plain proof.
fn gap(proof: u64) -> Option<u64> {
    (proof >> 36 == MARK).then_some(proof >> 24 & GAP_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_proof_finds_its_record_behind_the_markers_of_transactions() {
        let [one, other] =
            [1, 2].map(|ms| of(&BrokerMessage::default(), Timestamp::CreateTime(ms)));
        let bookmark = moved(moved(Bookmark { offset: 5, proof: one }, 6), 9);
        assert_eq!((bookmark.offset, witness(bookmark)), (9, Some(4)));
        assert_eq!(compare(bookmark, 4, one), Comparison::Same);
        assert_eq!(compare(bookmark, 4, other), Comparison::Different);
        assert_eq!(compare(bookmark, 8, one), Comparison::Different, "there was no record");
        assert_eq!(moved(bookmark, 5_000).proof, 0);
    }

    #[test]
    fn the_proofs_of_earlier_releases_stay_valid() {
        let message = BrokerMessage::default();
        let stored = Bookmark { offset: 1, proof: Bookmark::proof_of(&message, 7) };
        let compared = |bookmark, time| compare(bookmark, 0, of(&message, time));
        assert_eq!(compared(stored, Timestamp::CreateTime(7)), Comparison::Same);
        assert_eq!(compared(stored, Timestamp::LogAppendTime(8)), Comparison::Unknown);
        let adopted = Bookmark { offset: 1, proof: of(&message, Timestamp::LogAppendTime(8)) };
        assert_eq!(compared(adopted, Timestamp::LogAppendTime(9)), Comparison::Different);
    }
}
