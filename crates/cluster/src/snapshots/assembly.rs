use bytes::{Bytes, BytesMut};
use catga_journal::LogSnapshot;
use openraft::alias::SnapshotMetaOf;

use crate::snapshots::ReceivedSnapshot;
use crate::wire::SnapshotPart;
use crate::{Snapshot, TypeConfig, Vote};

/// Assembles a snapshot from its parts, in the order of its bytes.
#[derive(Debug)]
pub(super) struct SnapshotAssembly {
    /// Larger snapshots are rejected.
    bytes_max: u64,
    /// One at a time: a committed vote has one leader, and that leader sends one snapshot.
    partial: Option<Partial>,
}

#[derive(Debug)]
struct Partial {
    vote: Vote,
    key: SnapshotKey,
    /// Grows with the bytes received, not with the announced size.
    bytes: BytesMut,
    checksum: u32,
    /// All bytes, once complete.
    complete: Option<Bytes>,
}

/// Identifies a snapshot. Parts with equal keys are assembled together, even from different senders.
#[derive(Clone, Debug, PartialEq)]
struct SnapshotKey {
    meta: SnapshotMetaOf<TypeConfig>,
    total: u64,
    checksum: u32,
}

pub(super) enum AssemblyProgress {
    /// The number of bytes received, from the start.
    Received(u64),
    Complete(Box<ReceivedSnapshot>),
}

impl SnapshotAssembly {
    pub(super) fn new(bytes_max: u64) -> Self {
        Self { bytes_max, partial: None }
    }

    /// Adds a part, if it is the next one.
    ///
    /// # Errors
    /// Why the part is rejected.
    pub(super) fn add(&mut self, part: &SnapshotPart) -> Result<AssemblyProgress, String> {
        let SnapshotPart { vote, total, .. } = *part;
        if total > self.bytes_max {
            return Err(format!(
                "a snapshot of {total} bytes is larger than the maximum of {}",
                self.bytes_max
            ));
        }
        let key = SnapshotKey { meta: part.meta.clone(), total, checksum: part.checksum };
        let partial = match self.partial.take() {
            Some(partial) if partial.key == key => {
                let vote = if vote > partial.vote { vote } else { partial.vote };
                Partial { vote, ..partial }
            }
            Some(partial) if partial.vote > vote => {
                let leader = partial.vote;
                self.partial = Some(partial);
                return Err(format!("a snapshot of a later leader is being received: {leader}"));
            }
            _ => Partial { vote, key, bytes: BytesMut::new(), checksum: 0, complete: None },
        };
        let partial = self.partial.insert(partial);
        partial.push(part);
        if partial.received() < total {
            return Ok(AssemblyProgress::Received(partial.received()));
        }
        if partial.checksum != part.checksum {
            self.partial = None;
            return Err("the snapshot does not match its checksum".to_owned());
        }
        let data = partial.complete();
        let snapshot =
            Snapshot { meta: part.meta.clone(), snapshot: LogSnapshot { upto: part.upto, data } };
        Ok(AssemblyProgress::Complete(Box::new(ReceivedSnapshot { vote, snapshot })))
    }

    /// Drops the snapshot that was installed.
    pub(super) fn discard(&mut self, installed: &SnapshotMetaOf<TypeConfig>) {
        self.partial.take_if(|partial| partial.key.meta == *installed);
    }
}

impl Partial {
    fn received(&self) -> u64 {
        self.complete.as_ref().map_or(self.bytes.len(), Bytes::len) as u64
    }

    /// Appends `part` if it is the next one. Other parts are ignored; the answer tells the sender where to continue.
    fn push(&mut self, part: &SnapshotPart) {
        if part.offset == self.received() && self.complete.is_none() {
            self.bytes.extend_from_slice(&part.bytes);
            self.checksum = crc32c::crc32c_append(self.checksum, &part.bytes);
        }
    }

    fn complete(&mut self) -> Bytes {
        let bytes = &mut self.bytes;
        self.complete.get_or_insert_with(|| std::mem::take(bytes).freeze()).clone()
    }
}

#[cfg(test)]
mod tests {
    use openraft::SnapshotMeta;

    use super::*;
    use crate::Membership;
    use crate::raft::records::id_of;

    const DATA: &[u8] = b"the state of the applier";

    fn part(term: u64, index: u64, offset: usize, length: usize) -> SnapshotPart {
        SnapshotPart {
            vote: Vote::new_committed(term, 1),
            meta: SnapshotMeta {
                last_log_id: Some(id_of(1, 1, index)),
                last_membership: Membership::default(),
            },
            upto: None,
            total: DATA.len() as u64,
            checksum: crc32c::crc32c(DATA),
            offset: offset as u64,
            bytes: DATA.slice(offset, length),
        }
    }

    trait Slice {
        fn slice(&self, offset: usize, length: usize) -> Bytes;
    }

    impl Slice for [u8] {
        fn slice(&self, offset: usize, length: usize) -> Bytes {
            Bytes::copy_from_slice(&self[offset..offset + length])
        }
    }

    fn received(progress: Result<AssemblyProgress, String>) -> Option<u64> {
        match progress.expect("the part is accepted") {
            AssemblyProgress::Received(bytes) => Some(bytes),
            AssemblyProgress::Complete(arrived) => {
                assert_eq!(arrived.snapshot.snapshot.data, DATA);
                None
            }
        }
    }

    #[test]
    fn parts_in_order_complete_the_snapshot_and_others_are_ignored() {
        let mut assembly = SnapshotAssembly::new(100);
        assert_eq!(received(assembly.add(&part(1, 5, 0, 0))), Some(0));
        assert_eq!(received(assembly.add(&part(1, 5, 0, 10))), Some(10));
        assert_eq!(received(assembly.add(&part(1, 5, 0, 10))), Some(10), "a duplicate");
        assert_eq!(received(assembly.add(&part(1, 5, 15, 5))), Some(10), "a gap");
        assert_eq!(received(assembly.add(&part(1, 5, 10, 14))), None);
        // It stays until it is installed, for a sender that missed the answer.
        assert_eq!(received(assembly.add(&part(1, 5, 0, 0))), None);
        assembly.discard(&part(1, 5, 0, 0).meta);
        assert_eq!(received(assembly.add(&part(1, 5, 0, 0))), Some(0));
    }

    #[test]
    fn later_leader_resumes_same_snapshot_and_earlier_one_is_rejected() {
        let mut assembly = SnapshotAssembly::new(100);
        assert_eq!(received(assembly.add(&part(1, 5, 0, 10))), Some(10));
        assert_eq!(received(assembly.add(&part(2, 5, 0, 0))), Some(10));
        assert!(assembly.add(&part(1, 6, 0, 10)).is_err());
        assert_eq!(received(assembly.add(&part(2, 6, 0, 9))), Some(9));
        assert_eq!(received(assembly.add(&part(2, 5, 0, 0))), Some(0), "another one replaced it");
    }

    #[test]
    fn oversized_or_corrupted_snapshot_is_rejected() {
        let mut assembly = SnapshotAssembly::new(23);
        assert!(assembly.add(&part(1, 5, 0, 0)).is_err());
        let mut assembly = SnapshotAssembly::new(100);
        let mut corrupt = part(1, 5, 0, 24);
        corrupt.bytes = Bytes::from_static(b"another state of that   ");
        assert!(assembly.add(&corrupt).is_err());
        assert_eq!(received(assembly.add(&part(1, 5, 0, 0))), Some(0), "it is dropped");
    }
}
