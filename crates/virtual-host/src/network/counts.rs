/// Counts the events of a network. A test of one of these events should check that its count is not zero.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Counts {
    /// Established connections.
    pub connects: u64,
    /// Refused connections, because no process listened.
    pub refused: u64,
    /// Cut directions.
    pub cuts: u64,
    /// Healed directions.
    pub heals: u64,
    /// Ends of connections that received a reset.
    pub resets: u64,
    /// Bytes that were delivered to an open connection.
    pub bytes: u64,
    /// Chunks in which those bytes were delivered.
    pub chunks: u64,
    /// Writes that were split in two.
    pub splits: u64,
    /// Segments and connection attempts that were held back by a cut or a power loss.
    pub held_back: u64,
    /// Writes that waited because the buffer was full.
    pub waits: u64,
    /// Name lookups.
    pub lookups: u64,
    /// Failed name lookups.
    pub failed_lookups: u64,
    /// Changes of a machine's address.
    pub moves: u64,
}
