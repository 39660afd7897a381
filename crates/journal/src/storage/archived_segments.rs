//! The directory or bucket to which segments are copied before a compaction rewrites them.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use catga_host::{Files, Open};
use catga_vocabulary::{Fault, FaultCode, Position, payload_hash};

use crate::storage::archive::{SealedSegment, read_segment};
use crate::storage::checkpoint::{dumped, storage_fault};
use crate::storage::objects::window_file;
use crate::storage::plural::counted_noun;
use crate::storage::record::Record;
use crate::storage::segment::{AtPath, FileKind, SYNC_BYTES, SegmentError, SegmentReader};
use crate::{DumpedEffect, FileReport, Objects};

const EXTENSION: &str = ".archived";

/// The bytes that one request reads from a bucket.
const RANGE_BYTES: u64 = 4 << 20;

/// A directory with segments of a history as they were before their compaction. Several nodes may share one.
///
/// No node removes files from it. Give every node an archive, since a node that gets a compacted segment from a peer has
/// no original to copy. A bucket needs a prefix of its own, and a rule that aborts incomplete uploads.
///
/// ```
/// # fn example(files: std::sync::Arc<dyn catga_host::Files>) -> Result<(), catga_vocabulary::Fault> {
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
    /// None for a directory, where each node writes under a name of its own and then renames.
    objects: Option<Arc<dyn Objects>>,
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
    fn file(self) -> String {
        let Self { incarnation, first, last, hash } = self;
        format!("{incarnation:016x}-{first:016x}-{last:016x}-{hash:016x}{EXTENSION}")
    }

    fn has(self, offset: u64) -> bool {
        (self.first..=self.last).contains(&offset)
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
        Self { files, dir: dir.into(), objects: None }
    }

    /// Uses `objects`, if there are any, in place of files. The directory is then only their name in messages.
    #[must_use]
    pub fn in_objects(self, objects: Option<Arc<dyn Objects>>) -> Self {
        Self { objects, ..self }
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
        let names = self.names().map_err(storage_fault)?;
        let mut goes_on = true;
        for names in names.chunk_by(|one, other| one.incarnation == other.incarnation) {
            // A merged segment overlaps its sources, so the best file may change wherever one begins or ends.
            let bounds = names.iter().flat_map(|name| [name.first - 1, name.last]);
            let mut bounds: Vec<u64> = bounds.collect();
            bounds.sort();
            bounds.dedup();
            for range in bounds.windows(2).map(|pair| pair[0] + 1..=pair[1]) {
                let fullest = self.fullest(names, *range.start()).map_err(storage_fault)?;
                let Some(name) = fullest else { continue };
                let read = self.read(name, &mut |effect| {
                    goes_on = !range.contains(&effect.offset.0) || each(effect);
                    goes_on
                });
                read.map_err(storage_fault)?;
                if !goes_on {
                    return Ok(());
                }
            }
        }
        Ok(())
    }

    /// The earliest generation with the record at `offset`. It has all events of the later ones.
    fn fullest(
        &self,
        names: &[ArchivedName],
        offset: u64,
    ) -> Result<Option<ArchivedName>, SegmentError> {
        let mut names: Vec<_> =
            names.iter().copied().filter(|name| name.has(offset)).collect::<Vec<_>>();
        let narrowest = names.iter().map(|name| name.last - name.first).min();
        names.retain(|name| Some(name.last - name.first) == narrowest);
        if names.len() <= 1 {
            return Ok(names.pop());
        }
        let mut fullest = (0, names.first().copied());
        // The lengths of the files do not tell, since only some may be compressed.
        for name in &names {
            let mut bytes = 0;
            let read = self.open(*name).and_then(|file| {
                read_segment(&file, (name.first, name.last), name.hash, &mut |_, record| {
                    bytes += record.len();
                    Ok(true)
                })
            });
            match read {
                // Without a record it counts as the shorter one. Otherwise it may have events that the others lack.
                Err(error) if !error.is_corruption() || bytes > 0 => return Err(error),
                _ => fullest = fullest.max((bytes, Some(*name))),
            }
        }
        Ok(fullest.1)
    }

    /// Reads every record of every segment, and reports each file.
    pub fn verify(&self) -> Vec<FileReport> {
        let report = |name: ArchivedName| {
            let path = self.dir.join(name.file());
            let ArchivedName { first, last, .. } = name;
            let records = counted_noun(last - first + 1, "record");
            let read = self.read(name, &mut |_| true);
            FileReport::new(path, read.map(|_| format!("{records}, offsets {first} to {last}")))
        };
        match self.names() {
            Ok(names) => names.into_iter().map(report).collect::<Vec<_>>(),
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
                let dir = self.dir.display();
                let note = note.display();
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
        let name = format!("{:016x}.part", payload_hash(node.as_bytes()));
        let path = self.dir.join(&name);
        if let Some(objects) = &self.objects {
            objects.put(&name, Bytes::new()).await.at(&path)?;
            // An archive may forbid deletions.
            let _ = objects.delete(&name).await;
            return Ok(());
        }
        self.files.create_dir(&self.dir).await.at(&self.dir)?;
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
        let SealedSegment { first, last, hash, generation, .. } = *sealed;
        let name = ArchivedName { incarnation, first, last, hash };
        let path = self.dir.join(name.file());
        if let Some(objects) = &self.objects {
            if !self.covers(name, generation)? {
                // An object cannot be verified before it has its name.
                self.verify_file(name, from)?;
                let source = self.files.open(from, Open::Read).at(from)?;
                objects.upload(&name.file(), source).await.at(&path)?;
                self.read(name, &mut |_| true)?;
            }
            return Ok(());
        }
        self.files.create_dir(&self.dir).await.at(&self.dir)?;
        if !self.covers(name, generation)? {
            let part = path.with_extension(format!("{:016x}.part", payload_hash(node.as_bytes())));
            // It may be left from a crash.
            let _ = self.files.remove(&part);
            let copied = self.copy(from, &part).await;
            let copied = copied.and_then(|()| self.verify_file(name, &part));
            copied.inspect_err(|_| _ = self.files.remove(&part))?;
            self.files.rename(&part, &path).at(&path)?;
        }
        self.files.sync_dir(&self.dir).await.at(&self.dir)
    }

    /// True if intact files have all records of the segment `name`, which may be merged from several.
    fn covers(&self, name: ArchivedName, generation: u64) -> Result<bool, SegmentError> {
        let mut next = name.first;
        for other in self.names()? {
            let is_within = other.incarnation == name.incarnation
                && name.has(other.first)
                && name.has(other.last);
            if (other == name || (is_within && generation > 0))
                && other.has(next)
                && self.read(other, &mut |_| true).is_ok()
            {
                next = other.last + 1;
            }
        }
        Ok(next > name.last)
    }

    fn verify_file(&self, name: ArchivedName, path: &Path) -> Result<(), SegmentError> {
        let file = SegmentReader::open(&*self.files, path, FileKind::History)?;
        read_segment(&file, (name.first, name.last), name.hash, &mut |_, _| Ok(true)).map(drop)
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
        each: &mut dyn FnMut(DumpedEffect) -> bool,
    ) -> Result<bool, SegmentError> {
        let ArchivedName { incarnation, first, last, hash } = name;
        let file = self.open(name)?;
        read_segment(&file, (first, last), hash, &mut |offset, bytes| {
            let position = Position { incarnation, partition: 0, offset };
            Ok(each(dumped(Record::decode_in(file.path(), bytes)?, position)))
        })
    }

    fn open(&self, name: ArchivedName) -> Result<SegmentReader, SegmentError> {
        let name = name.file();
        let path = self.dir.join(&name);
        let Some(objects) = self.objects.clone() else {
            return SegmentReader::open(&*self.files, &path, FileKind::History);
        };
        let length = objects.length(&name).at(&path)?;
        let file = window_file(length, move |at| {
            Ok((at, objects.get(&name, Some(at..length.min(at + RANGE_BYTES)))?))
        });
        SegmentReader::of(file, &path, FileKind::History)
    }

    /// In their order, since both kinds of lists are sorted.
    fn names(&self) -> Result<Vec<ArchivedName>, SegmentError> {
        let names = match &self.objects {
            Some(objects) => objects.list("").at(&self.dir)?,
            None => self.files.list(&self.dir).at(&self.dir)?,
        };
        Ok(names.iter().filter_map(|name| ArchivedName::parse(name)).collect::<Vec<_>>())
    }
}
