use std::collections::VecDeque;
use std::hash::{BuildHasherDefault, DefaultHasher};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use catga_host::Files;
use parking_lot::Mutex;
use quick_cache::UnitWeighter;
use quick_cache::sync::{Cache, DefaultLifecycle};

use super::ArchiveOptions;
use super::block::{BLOCK_BYTES, Block, BlockHead};
use crate::storage::segment::{FileKind, Frame, SegmentError, SegmentReader, remove_if_found};

const EXTENSION: &str = ".history";

/// The maximum number of open sealed segments: the length of a history must not exhaust the
/// process's file descriptors.
const OPEN_MAX: usize = 64;

/// The number of cached frames of locations, of 2 KiB each: those of half a million records.
const LOCATION_FRAMES_CACHED: usize = 1024;

/// The number of cached blocks, of 16 KiB each.
const BLOCKS_CACHED: usize = 256;

/// Names the file of a segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct SegmentName {
    /// The offset of its first record.
    pub(crate) first: u64,
    /// The offset of the effect that requested its last compaction; zero for the original.
    pub(crate) generation: u64,
}

impl SegmentName {
    /// The name of a segment that was never compacted.
    pub(crate) fn original(first: u64) -> Self {
        Self { first, generation: 0 }
    }

    pub(crate) fn path(self, dir: &Path) -> PathBuf {
        dir.join(match self {
            Self { first, generation: 0 } => format!("{first:016x}{EXTENSION}"),
            Self { first, generation } => format!("{first:016x}-{generation:016x}{EXTENSION}"),
        })
    }

    fn parse(name: &str) -> Option<Self> {
        let stem = name.strip_suffix(EXTENSION)?;
        let (first, generation) = stem.split_once('-').unwrap_or((stem, "0"));
        let number = |text| u64::from_str_radix(text, 16).ok();
        Some(Self { first: number(first)?, generation: number(generation)? })
    }
}

/// The directory of the segments, shared by all versions of an archive.
#[derive(Debug)]
pub(super) struct SegmentDir {
    pub(super) files: Arc<dyn Files>,
    pub(super) path: PathBuf,
    pub(super) options: ArchiveOptions,
    /// Recently read sealed segments with their lengths, the latest last. Never locked during I/O.
    open: Mutex<VecDeque<(SegmentName, (SegmentReader, u64))>>,
    /// Counts the calls of [`close`](Self::close).
    closes: AtomicU64,
    /// Recently used frames of locations.
    locations: Cache<LocationsKey, Bytes, UnitWeighter, Hasher>,
    /// Recently decompressed blocks, each in the slot that its hash selects.
    blocks: Mutex<Vec<Option<Arc<Block>>>>,
}

/// A segment, the length of its file, and the number of its records before those of the frame. The length tells a
/// compressed file from the one that it has replaced.
type LocationsKey = (SegmentName, u64, u64);

/// Not randomized, so that simulations are deterministic.
type Hasher = BuildHasherDefault<DefaultHasher>;

impl SegmentDir {
    pub(super) fn new(files: Arc<dyn Files>, dir: PathBuf, options: ArchiveOptions) -> Self {
        let capacity = LOCATION_FRAMES_CACHED as u64;
        let hasher = Hasher::default();
        let lifecycle = DefaultLifecycle::default();
        let locations =
            Cache::with(LOCATION_FRAMES_CACHED, capacity, UnitWeighter, hasher, lifecycle);
        let (open, closes) = Default::default();
        let blocks = Mutex::new(vec![None; BLOCKS_CACHED]);
        Self { files, path: dir, options, open, closes, locations, blocks }
    }

    pub(super) fn path(&self, name: SegmentName) -> PathBuf {
        name.path(&self.path)
    }

    pub(super) fn open(&self, name: SegmentName) -> Result<SegmentReader, SegmentError> {
        let path = self.path(name);
        let reader = SegmentReader::open(&*self.files, &path, FileKind::History)?;
        if reader.head().first != name.first {
            let what = "its first offset differs from that in its name";
            return Err(SegmentError::Foreign { path, what });
        }
        Ok(reader)
    }

    /// Reports the segment with the first offset `first`, if `error` means data loss. Returns true if it will be
    /// repaired.
    pub(super) fn report_if_corrupt(&self, first: u64, error: &SegmentError) -> bool {
        if error.is_loss() {
            self.options.corrupt_segments.report(first, error);
        }
        error.is_loss() && self.options.is_repaired
    }

    /// Returns the file of a sealed segment and its length, from the cache if possible.
    pub(super) fn sealed(&self, name: SegmentName) -> Result<(SegmentReader, u64), SegmentError> {
        if let Some((_, file)) = self.open.lock().iter().rev().find(|(open, _)| *open == name) {
            return Ok(file.clone());
        }
        let closes = self.closes.load(Ordering::SeqCst);
        let reader = self.open(name)?;
        let length = reader.len()?;
        let mut open = self.open.lock();
        // A file that was replaced meanwhile would keep its disk space.
        if closes == self.closes.load(Ordering::SeqCst) {
            if open.len() >= OPEN_MAX {
                open.pop_front();
            }
            open.push_back((name, (reader.clone(), length)));
        }
        Ok((reader, length))
    }

    /// Returns a frame of locations, from the cache if possible.
    pub(super) fn locations(
        &self,
        key: LocationsKey,
        read: impl FnOnce() -> Result<Bytes, SegmentError>,
    ) -> Result<Bytes, SegmentError> {
        if let Some(known) = self.locations.get(&key) {
            return Ok(known);
        }
        let locations = read()?;
        self.locations.insert(key, locations.clone());
        Ok(locations)
    }

    /// Decompresses `frame`, unless its block is cached. A head identifies the records, so no entry becomes stale.
    pub(super) fn block(
        &self,
        reader: &SegmentReader,
        frame: &Frame,
    ) -> Result<Arc<Block>, SegmentError> {
        let Some(head) = BlockHead::of(frame).filter(|head| head.record_bytes <= BLOCK_BYTES)
        else {
            return Block::read(reader, frame).map(Arc::new);
        };
        let slot = head.hash as usize % BLOCKS_CACHED;
        if let Some(known) = self.blocks.lock()[slot].as_ref().filter(|block| block.head == head) {
            return Ok(Arc::clone(known));
        }
        let block = Arc::new(Block::read(reader, frame)?);
        // The former one is freed outside of the lock.
        let _former = self.blocks.lock()[slot].replace(Arc::clone(&block));
        Ok(block)
    }

    /// All segments in the directory.
    pub(super) fn segments(&self) -> io::Result<Vec<SegmentName>> {
        let names = self.files.list(&self.path)?;
        Ok(names.iter().filter_map(|name| SegmentName::parse(name)).collect::<Vec<_>>())
    }

    /// Drops what is cached of a segment, since another file may get the same name.
    pub(super) fn close(&self, name: SegmentName) {
        self.closes.fetch_add(1, Ordering::SeqCst);
        // Closed outside of the lock, since the last close of a replaced file frees its space.
        let _closed: VecDeque<_> = {
            let mut open = self.open.lock();
            let (closed, others) = open.drain(..).partition(|(open, _)| *open == name);
            *open = others;
            closed
        };
        self.locations.clear();
    }

    pub(super) fn remove(&self, name: SegmentName) -> io::Result<()> {
        self.close(name);
        remove_if_found(&*self.files, &self.path(name))
    }

    #[cold]
    pub(super) fn no_record(&self) -> SegmentError {
        self.foreign("there is no record at that offset")
    }

    #[cold]
    pub(super) fn foreign(&self, what: &'static str) -> SegmentError {
        SegmentError::foreign(&self.path, what)
    }
}
