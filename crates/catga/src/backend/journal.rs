//! What the author of a backend needs: the ports [`Journal`] and [`Log`], and the types of their methods.
//!
//! Implement [`Log`], which orders opaque entries and passes them to an [`Applier`]. A [`Replica`] makes a [`Journal`] of
//! any log. [`MemoryLog`] is the smallest example. The crate `catga-journal` has the conformance suites of both ports.

pub use catga_journal::{
    Annotation, AnswerVersion, AppendError, AppendRejection, Applier, CheckpointBacklog,
    CheckpointPace, CheckpointStatus, Committed, Compaction, Counted, Delivered, DiskOptions,
    EffectOutline, EffectSearch, EntryTimes, EventScan, Filter, HistoryPart, HistoryReaders,
    HistorySegment, Incoming, Journal, Leadership, Log, LogIndex, LogLimits, LogSnapshot,
    MemoryLog, ObjectError, Objects, Outgoing, Page, Pending, PendingSnapshot, PieceOffset,
    Reached, RecordChange, RecordPage, RecordWatch, RecordedOutcome, Repairable, Replica,
    ReplicaApplier, ReplicaOptions, Role, Search, SnapshotChunks, StreamPattern, Watermark,
    WordsOf,
};
