//! Segment files, the one format of all files on disk.
//!
//! A file starts with a [`Head`], followed by frames. Each frame has a checksum, its length, its
//! sequence position and its position in the file. So truncated, corrupt, misplaced and stale
//! frames are all detected.
//!
//! A [`SegmentWriter`] writes frames in batches. The first frame of each batch records the synced length of the file.
//! [`Scan`] uses that to tell an incomplete last write, which was never acknowledged and is truncated at startup, from
//! corruption of synced data, which is reported.

#[cfg(any(test, feature = "conformance", feature = "failpoints"))]
mod decompressed;
mod error;
mod frame;
mod head;
mod payload_reader;
mod payload_writer;
mod reader;
mod scan;
mod single_frame;
mod slot_file;
mod writer;
mod zeros;

#[cfg(test)]
mod fuzz;
#[cfg(test)]
mod tests;

#[cfg(any(test, feature = "conformance", feature = "failpoints"))]
pub use decompressed::decompressed;
pub(crate) use error::AtPath;
pub use error::SegmentError;
pub(crate) use frame::frame_bytes;
pub use frame::{Frame, FrameKind, PAYLOAD_MAX};
pub(crate) use head::replace_first;
pub use head::{FileKind, Head};
pub use payload_reader::PayloadReader;
pub use payload_writer::PayloadWriter;
pub use reader::SegmentReader;
pub use scan::{Scan, Tail};
pub use single_frame::{read_whole, remove_unfinished, write_whole, write_whole_noted};
pub use slot_file::SlotFile;
pub use writer::SegmentWriter;
pub use zeros::is_zeroed;

/// The format version of headers and frames.
const FORMAT: u32 = 1;

/// The bytes per sync of background writes: few enough not to delay the log's own syncs on the same
/// disk, and enough to keep the number of syncs low.
pub(crate) const SYNC_BYTES: u64 = 512 << 10;
pub(crate) use self::single_frame::{
    UNFINISHED, encode_whole, list_if_found, only_frame, remove_if_found, remove_with_extension,
    unfinished, write_synced,
};
