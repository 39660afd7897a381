/// Counts the events of a disk. A test of one of these events should check that its count is not zero.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Counts {
    /// Writes.
    pub writes: u64,
    /// Syncs of files that succeeded.
    pub syncs: u64,
    /// Syncs of directories that succeeded.
    pub dir_syncs: u64,
    /// Syncs of files or directories that failed.
    pub failed_syncs: u64,
    /// Crashes of the process without a power loss.
    pub restarts: u64,
    /// Power losses.
    pub crashes: u64,
    /// Unsynced writes that survived a power loss.
    pub kept_writes: u64,
    /// Writes that were lost completely.
    pub lost_writes: u64,
    /// Writes that were lost in part.
    pub torn_writes: u64,
    /// Changes of lengths, and allocations, that were lost.
    pub lost_lengths: u64,
    /// Changes of names that were lost.
    pub lost_names: u64,
    /// Calls that failed because the disk was full.
    pub full: u64,
    /// Calls that failed because of a [`Fault`](super::Fault).
    pub faults: u64,
    /// Reads that failed because of a fault.
    pub failed_reads: u64,
    /// Writes that failed because of a fault.
    pub failed_writes: u64,
    /// Bits that were flipped.
    pub flips: u64,
}
