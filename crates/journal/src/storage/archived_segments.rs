//! The directory to which segments are copied before a compaction rewrites them.

use std::cmp::Reverse;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use catga_core::sorted;
use catga_core::{Fault, FaultCode, Position, payload_hash};
use catga_host::{Files, Open};

use crate::gather::Gather;
use crate::storage::archive::{SealedSegment, read_segment};
use crate::storage::checkpoint::{dumped, storage_fault};
use crate::storage::plural::counted_noun;
use crate::storage::record::Record;
use crate::storage::segment::{AtPath, FileKind, SYNC_BYTES, SegmentError, SegmentReader};
use crate::{DumpedEffect, FileReport};

const EXTENSION: &str = ".archived";

/// A directory with segments of a history as they were before their compaction. Several nodes may share one.
///
/// ```
/// # fn example(files: std::sync::Arc<dyn catga_host::Files>) -> Result<(), catga_core::Fault> {
/// let archived = catga_journal::ArchivedSegments::new(files, "archive");
/// archived.effects(|effect| {
///     println!("{}: {} events", effect.offset, effect.events.len());
///     true
/// })
/// # }
/// ```
#[derive(Clone, Debug)]
pub struct ArchivedSegments {
    files: Arc<dyn Files>,
    dir: PathBuf,
}

/// The parts of a file name, written in hexadecimal. They suffice to verify the file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct ArchivedName {
    incarnation: u64,
    first: u64,
    last: u64,
    hash: u64,
}

impl ArchivedName {
    fn path(self, dir: &Path) -> PathBuf {
        let Self { incarnation, first, last, hash } = self;
        dir.join(format!("{incarnation:016x}-{first:016x}-{last:016x}-{hash:016x}{EXTENSION}"))
    }

    fn parse(name: &str) -> Option<Self> {
        let mut parts = name.strip_suffix(EXTENSION)?.split('-');
        let mut next = || u64::from_str_radix(parts.next()?, 16).ok();
        let name = Self { incarnation: next()?, first: next()?, last: next()?, hash: next()? };
        (parts.next().is_none() && (1..=name.last).contains(&name.first)).then_some(name)
    }
}

impl ArchivedSegments {
    /// The segments in `dir`.
    pub fn new(files: Arc<dyn Files>, dir: impl Into<PathBuf>) -> Self {
        Self { files, dir: dir.into() }
    }

    /// True if the directory has no archived segment, or cannot be read.
    pub fn is_empty(&self) -> bool {
        self.names().unwrap_or_default().is_empty()
    }

    /// Passes the effects of all segments to `each`, forgotten events included, until that returns false. They come in
    /// the order of their offsets, one incarnation after the other. Segments that were never compacted are not in this
    /// directory.
    ///
    /// # Errors
    /// When a file cannot be read, or is corrupt. The effects before the error are correct.
    pub fn effects(&self, mut each: impl FnMut(DumpedEffect) -> bool) -> Result<(), Fault> {
        let mut names = Vec::new();
        for name in self.names().map_err(storage_fault)? {
            match self.open(&name.path(&self.dir)).and_then(|file| file.len()) {
                Err(error) if !error.is_corruption() => return Err(storage_fault(error)),
                length => names.push((name, length.ok())),
            }
        }
        // Of two generations of a segment, the larger one has all events of the other.
        sorted::sort_by_key(&mut names, |(name, length)| {
            (name.incarnation, name.first, Reverse(*length))
        });
        names.dedup_by_key(|(name, _)| (name.incarnation, name.first));
        for (name, _) in names {
            if !self.read(name, &name.path(&self.dir), &mut each).map_err(storage_fault)? {
                break;
            }
        }
        Ok(())
    }

    /// Reads every record of every segment, and reports each file.
    #[inline]
    pub fn verify(&self) -> Vec<FileReport> {
        let report = |name: ArchivedName| {
            let (path, ArchivedName { first, last, .. }) = (name.path(&self.dir), name);
            let records = counted_noun(last - first + 1, "record");
            let read = self.read(name, &path, &mut |_| true);
            FileReport::new(path, read.map(|_| format!("{records}, offsets {first} to {last}")))
        };
        match self.names() {
            Ok(names) => names.into_iter().map(report).gather(),
            Err(error) => vec![FileReport::new(self.dir.clone(), Err(error))],
        }
    }

    /// Fails if the directory has had segments and has none, as when its volume is not mounted. An empty file in
    /// `replica_dir` notes that it has had some.
    pub(crate) fn check_not_emptied(&self, replica_dir: &Path) -> Result<(), Fault> {
        let is_empty = match self.names() {
            Err(error) if error.is_not_found() => true,
            names => names.map_err(storage_fault)?.is_empty(),
        };
        let hash = payload_hash(self.dir.as_os_str().as_encoded_bytes());
        let note = replica_dir.join(format!("{hash:016x}.archive-used"));
        match self.files.open(&note, if is_empty { Open::Read } else { Open::Create }) {
            Ok(_) if is_empty => {
                let (dir, note) = (self.dir.display(), note.display());
                let message = format!(
                    "the archive {dir} has lost all its segments; mount its volume, or delete {note} if you have \
                     moved them away"
                );
                Err(Fault::new(FaultCode::Unreadable, message))
            }
            Err(error)
                if !matches!(error.kind(), ErrorKind::NotFound | ErrorKind::AlreadyExists) =>
            {
                Err(storage_fault(SegmentError::io(&note, error)))
            }
            _ => Ok(()),
        }
    }

    /// Checks that the node `node` can create files in the directory.
    pub(crate) async fn check(&self, node: &str) -> Result<(), SegmentError> {
        self.files.create_dir(&self.dir).await.at(&self.dir)?;
        let path = self.dir.join(format!("{:016x}.part", payload_hash(node.as_bytes())));
        // It may be left from a crash.
        let _ = self.files.remove(&path);
        self.files.open(&path, Open::Create).and_then(|_| self.files.remove(&path)).at(&path)
    }

    /// Copies `sealed`, which is at `from`, unless an intact copy of the same or an earlier generation is there. The
    /// copy is verified and durable on return.
    pub(crate) async fn add(
        &self,
        incarnation: u64,
        sealed: &SealedSegment,
        from: &Path,
        node: &str,
    ) -> Result<(), SegmentError> {
        self.files.create_dir(&self.dir).await.at(&self.dir)?;
        let SealedSegment { first, last, hash, generation, .. } = *sealed;
        let name = ArchivedName { incarnation, first, last, hash };
        let is_there = self.names()?.into_iter().any(|other| {
            let is_same_segment = ArchivedName { hash, ..other } == name;
            (other == name || (is_same_segment && generation > 0))
                && self.read(other, &other.path(&self.dir), &mut |_| true).is_ok()
        });
        if !is_there {
            let path = name.path(&self.dir);
            let part = path.with_extension(format!("{:016x}.part", payload_hash(node.as_bytes())));
            // It may be left from a crash.
            let _ = self.files.remove(&part);
            let copied = self.copy(from, &part).await;
            let copied = copied.and_then(|()| self.read(name, &part, &mut |_| true));
            copied.inspect_err(|_| _ = self.files.remove(&part))?;
            self.files.rename(&part, &path).at(&path)?;
        }
        self.files.sync_dir(&self.dir).await.at(&self.dir)
    }

    async fn copy(&self, from: &Path, to: &Path) -> Result<(), SegmentError> {
        let source = self.files.open(from, Open::Read).at(from)?;
        let file = self.files.open(to, Open::Create).at(to)?;
        let length = source.len().at(from)?;
        for at in (0..length).step_by(SYNC_BYTES as usize) {
            let mut part = vec![0; SYNC_BYTES.min(length - at) as usize];
            source.read_at(&mut part, at).at(from)?;
            file.write_at(&part, at).at(to)?;
            file.sync().await.at(to)?;
        }
        Ok(())
    }

    fn read(
        &self,
        name: ArchivedName,
        path: &Path,
        each: &mut dyn FnMut(DumpedEffect) -> bool,
    ) -> Result<bool, SegmentError> {
        let ArchivedName { incarnation, first, last, hash } = name;
        read_segment(&self.open(path)?, (first, last), hash, &mut |offset, bytes| {
            let position = Position { incarnation, partition: 0, offset };
            Ok(each(dumped(Record::decode_in(path, bytes)?, position)))
        })
    }

    fn open(&self, path: &Path) -> Result<SegmentReader, SegmentError> {
        SegmentReader::open(&*self.files, path, FileKind::History)
    }

    fn names(&self) -> Result<Vec<ArchivedName>, SegmentError> {
        let names = self.files.list(&self.dir).at(&self.dir)?;
        Ok(names.iter().filter_map(|name| ArchivedName::parse(name)).gather())
    }
}
