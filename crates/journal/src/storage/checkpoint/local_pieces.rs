use super::DurableState;
use super::manifest::{Manifest, Piece};
use super::store::CheckpointStore;
use crate::storage::archive::{SealedSegment, TailState};
use crate::storage::index::TableFingerprint;

/// The pieces that the replica's own state contains.
#[derive(Clone, Debug, Default)]
pub(crate) struct LocalPieces {
    sealed: Vec<SealedSegment>,
    tail: Option<TailState>,
    tables: Vec<TableFingerprint>,
}

impl LocalPieces {
    /// Collects the pieces of `durable`. Pins the tables that `manifest` also contains, until the
    /// next call.
    pub(super) fn of(
        checkpoints: &CheckpointStore,
        manifest: &Manifest,
        durable: &DurableState,
    ) -> Self {
        let segments = durable.archive.segments();
        // Segments that await their repair do not count.
        let corrupt = durable.archive.corrupt_segments().segments();
        let is_intact = |first: &u64| !(durable.archive.is_repaired() && corrupt.contains(first));
        let tail = Some(segments.tail).filter(|tail| tail.end > 0 && is_intact(&tail.first));
        let wanted = |own: &TableFingerprint| {
            manifest.tables.iter().any(|table| own.has_same_contents(table))
        };
        let tables = checkpoints.pin(durable.index.fingerprints(), &wanted);
        let sealed = segments
            .sealed
            .into_iter()
            .filter(|sealed| is_intact(&sealed.first))
            .collect::<Vec<_>>();
        Self { sealed, tail, tables }
    }

    /// All segments of `durable`, also the corrupt ones.
    pub(super) fn all_segments(durable: &DurableState) -> Self {
        let segments = durable.archive.segments();
        let tail = Some(segments.tail).filter(|tail| tail.end > 0);
        Self { sealed: segments.sealed, tail, tables: Vec::new() }
    }

    pub(super) fn has(&self, piece: &Piece) -> bool {
        match piece {
            Piece::Sealed(sealed) => self.sealed(sealed).is_some(),
            Piece::Tail(tail) => self.tail(tail).is_some(),
            Piece::Table(table) => self.table(table).is_some(),
            Piece::Engine(_) => false,
        }
    }

    /// The local segment with the same records, or a later generation of them, which may be merged with others. This
    /// node is behind the sender, so the snapshot has the marks and the writes on which such a generation relies.
    pub(super) fn sealed(&self, wanted: &SealedSegment) -> Option<SealedSegment> {
        let own = containing(&self.sealed, wanted.first)?;
        (is_same(own, wanted) || replaces(own, wanted)).then_some(*own)
    }

    pub(super) fn tail(&self, wanted: &TailState) -> Option<TailState> {
        let is_it = |own: &TailState| {
            (own.first, own.last, own.hash) == (wanted.first, wanted.last, wanted.hash)
        };
        self.tail.filter(is_it)
    }

    pub(super) fn table(&self, wanted: &TableFingerprint) -> Option<TableFingerprint> {
        self.tables.iter().find(|own| own.has_same_contents(wanted)).copied()
    }

    /// The last offset of the local tail segment that begins with `first`, and the hash up to
    /// there.
    pub(super) fn local_tail(&self, first: u64) -> Option<(u64, u64)> {
        self.tail.filter(|own| own.first == first).map(|own| (own.last, own.hash))
    }

    /// True if this node's history is not a prefix of the other node's.
    pub(super) fn diverges_from(&self, manifest: &Manifest) -> bool {
        let theirs = &manifest.archive;
        let own_last = self.tail.map(|tail| tail.last).or(self.sealed.last().map(|own| own.last));
        let differs = |own: &SealedSegment| {
            // Nodes compact a segment at different times.
            !containing(&theirs.sealed, own.first).is_some_and(|other| {
                is_same(own, other) || replaces(own, other) || replaces(other, own)
            })
        };
        own_last > Some(manifest.offset().0) || self.sealed.iter().any(differs)
    }
}

fn containing(sealed: &[SealedSegment], offset: u64) -> Option<&SealedSegment> {
    sealed
        .get(sealed.partition_point(|segment| segment.last < offset))
        .filter(|segment| segment.first <= offset)
}

fn is_same(one: &SealedSegment, other: &SealedSegment) -> bool {
    (one.first, one.last, one.hash) == (other.first, other.last, other.hash)
}

fn replaces(later: &SealedSegment, earlier: &SealedSegment) -> bool {
    later.generation > earlier.generation
        && later.first <= earlier.first
        && earlier.last <= later.last
}
