//! The ports that copy files between nodes: for snapshots, and to repair the history.

use bytes::Bytes;
use catga_host::BoxFuture;
use catga_vocabulary::Fault;

use crate::LogSnapshot;

/// Transfers an applier's snapshots in chunks. Such a snapshot is a manifest that lists files, called pieces. A log
/// sends the pieces first, in chunks of any size.
///
/// The methods block on the disk, so call them on a thread that may block.
///
/// # Contract
/// 1. The pieces that [`open`](Self::open) returned stay readable and unchanged until it is
///    dropped.
/// 2. Once nothing more is [wanted](Incoming::wanted), every piece is verified and the applier can
///    [`install`](crate::Applier::install) the snapshot. Only one transfer may run until then,
///    since [`receive`](Self::receive) may drop the pieces of another snapshot.
/// 3. A complete piece is never requested again, for any snapshot that contains it, from any
///    source, and over restarts. Neither is a piece that the applier's own state has. An
///    interrupted piece is resumed from the same source.
/// 4. The received data is bounded by the size of one snapshot.
pub trait SnapshotChunks: Send + Sync + 'static {
    /// Opens the pieces of a snapshot that this applier made or installed.
    ///
    /// # Errors
    /// When the pieces were removed, for example after newer snapshots.
    fn open(&self, snapshot: &LogSnapshot) -> Result<Box<dyn Outgoing>, Fault>;

    /// Starts or resumes receiving the pieces of a snapshot from the node with the number `source`.
    ///
    /// # Errors
    /// When this applier cannot install the snapshot, or storage failed.
    ///
    /// # Cancel safety
    /// Received data is kept.
    fn receive(
        &self,
        snapshot: LogSnapshot,
        source: u64,
    ) -> BoxFuture<'static, Result<Box<dyn Incoming>, Fault>>;
}

/// The pieces of a snapshot that is being sent.
pub trait Outgoing: Send + 'static {
    /// The snapshot to send to the receiver.
    fn snapshot(&self) -> &LogSnapshot;

    /// Reads at most `bytes` bytes at `from`; fewer at the end of the piece.
    ///
    /// # Errors
    /// When `from` is out of range, or storage failed.
    fn read(&mut self, from: PieceOffset, bytes: usize) -> Result<Bytes, Fault>;

    /// Verifies a piece that the receiver found corrupt. If it is corrupt here too, it is
    /// [repaired](Repairable) or rebuilt.
    fn doubt(&mut self, piece: u32);
}

/// The pieces of a snapshot that is being received.
pub trait Incoming: Send + 'static {
    /// The position of the next expected bytes; none if the snapshot is complete.
    fn wanted(&self) -> Option<PieceOffset>;

    /// Writes the bytes at `at`, if they are the expected ones. Late and duplicate parts are
    /// ignored. A part that turns out to be corrupt is requested again.
    ///
    /// # Errors
    /// When a piece was corrupt on every attempt, or storage failed. The transfer may continue.
    ///
    /// # Cancel safety
    /// Dropping the future leaves the position undefined: resume with [`SnapshotChunks::receive`].
    fn take<'a>(&'a mut self, at: PieceOffset, bytes: &'a [u8])
    -> BoxFuture<'a, Result<(), Fault>>;
}

/// A position in the pieces of a snapshot.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct PieceOffset {
    /// The number of the piece, in the snapshot's order.
    pub piece: u32,
    /// The byte offset in the piece.
    pub offset: u64,
}

/// Repairs corrupt history segments with the copies of other nodes.
///
/// The methods block on the disk, so call them on a thread that may block.
///
/// # Contract
/// 1. A corrupt segment is [reported](Self::damaged) until it is repaired or replaced by a
///    snapshot.
/// 2. A repaired segment has the same records as before, which a hash proves.
/// 3. Meanwhile the rest of the history stays readable, and commands continue.
pub trait Repairable: Send + Sync + 'static {
    /// Resolves once another corrupt segment was found.
    ///
    /// # Cancel safety
    /// Cancel safe.
    fn noticed(&self) -> BoxFuture<'_, ()>;

    /// Verifies the first segment that begins after the offset `after`, to find corruption while
    /// another copy is intact. Returns the segment's first offset, or none if there is no such
    /// segment. A log need not call this: a replica verifies its history by itself.
    fn scrub(&self, after: u64) -> Option<u64>;

    /// The corrupt segments.
    fn damaged(&self) -> Vec<HistorySegment>;

    /// Reads at most `bytes` bytes of `segment`, from `offset` on; none if this node does not have
    /// all of it.
    ///
    /// # Errors
    /// When the local copy cannot be read either.
    fn part(
        &self,
        segment: &HistorySegment,
        offset: u64,
        bytes: usize,
    ) -> Result<Option<HistoryPart>, Fault>;

    /// True if this node has applied the effects up to `last` but not yet written them to its
    /// segments.
    fn is_behind(&self, last: u64) -> bool;

    /// Starts to replace `segment` by a file of `length` bytes from another node, which is the
    /// transfer's only piece. The segment is replaced when nothing more is wanted.
    ///
    /// # Errors
    /// When storage failed.
    fn repair(&self, segment: &HistorySegment, length: u64) -> Result<Box<dyn Incoming>, Fault>;
}

/// A history segment: the effects in one file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HistorySegment {
    /// The first offset.
    pub first: u64,
    /// The last offset.
    pub last: u64,
    /// The hash over the effects.
    pub hash: u64,
    /// True if the segment is sealed, so that the copies of all nodes are equal.
    pub is_sealed: bool,
}

/// A part of another node's copy of a segment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HistoryPart {
    /// The size of the whole copy in bytes.
    pub length: u64,
    /// The requested bytes.
    pub bytes: Bytes,
}
