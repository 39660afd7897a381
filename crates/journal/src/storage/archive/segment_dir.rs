use std::collections::VecDeque;
use std::hash::{BuildHasherDefault, DefaultHasher};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use catga_host::Files;
use parking_lot::Mutex;
use quick_cache::UnitWeighter;
use quick_cache::sync::{Cache, DefaultLifecycle};

use super::ArchiveOptions;
use crate::gather::Gather;
use crate::storage::segment::{FileKind, SegmentError, SegmentReader, remove_if_found};

const EXTENSION: &str = ".history";

/// The maximum number of open sealed segments: the length of a history must not exhaust the
/// process's file descriptors.
const OPEN_MAX: usize = 64;

/// The number of cached frames of locations, of 2 KiB each: those of half a million records.
const LOCATION_FRAMES_CACHED: usize = 1024;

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
    /// Recently read sealed segments, the latest last. Never locked during I/O.
    open: Mutex<VecDeque<(SegmentName, SegmentReader)>>,
    /// Recently used frames of locations, by their segment and the offset of their first record.
    locations: Cache<(SegmentName, u64), Bytes, UnitWeighter, Hasher>,
}

/// Not randomized, so that simulations are deterministic.
type Hasher = BuildHasherDefault<DefaultHasher>;

impl SegmentDir {
    pub(super) fn new(files: Arc<dyn Files>, dir: PathBuf, options: ArchiveOptions) -> Self {
        let (capacity, hasher) = (LOCATION_FRAMES_CACHED as u64, Hasher::default());
        let lifecycle = DefaultLifecycle::default();
        let locations =
            Cache::with(LOCATION_FRAMES_CACHED, capacity, UnitWeighter, hasher, lifecycle);
        Self { files, path: dir, options, open: Mutex::default(), locations }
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

    /// Returns a sealed segment, from the cache if possible.
    pub(super) fn sealed(&self, name: SegmentName) -> Result<SegmentReader, SegmentError> {
        if let Some((_, reader)) = self.open.lock().iter().rev().find(|(open, _)| *open == name) {
            return Ok(reader.clone());
        }
        let reader = self.open(name)?;
        let mut open = self.open.lock();
        if open.len() >= OPEN_MAX {
            open.pop_front();
        }
        open.push_back((name, reader.clone()));
        Ok(reader)
    }

    /// Returns the frame of locations that begins with the record at `first`, from the cache if
    /// possible.
    pub(super) fn locations(
        &self,
        name: SegmentName,
        first: u64,
        read: impl FnOnce() -> Result<Bytes, SegmentError>,
    ) -> Result<Bytes, SegmentError> {
        if let Some(known) = self.locations.get(&(name, first)) {
            return Ok(known);
        }
        let locations = read()?;
        self.locations.insert((name, first), locations.clone());
        Ok(locations)
    }

    /// All segments in the directory.
    pub(super) fn segments(&self) -> io::Result<Vec<SegmentName>> {
        let names = self.files.list(&self.path)?;
        Ok(names.iter().filter_map(|name| SegmentName::parse(name)).gather())
    }

    /// Drops what is cached of a segment, since another file may get the same name.
    pub(super) fn close(&self, name: SegmentName) {
        self.open.lock().retain(|(open, _)| *open != name);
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
