//! Verifies every byte of the segments in a directory, for tools.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use catga_host::Files;

use super::segment_dir::{SegmentDir, SegmentName};
use super::segment_verifier::SegmentVerifier;
use super::{ArchiveManifest, ArchiveOptions, SealedSegment};
use crate::storage::plural::counted_noun;
use crate::storage::segment::SegmentError;

/// The segments in a directory, with the checkpoints' references to them.
#[derive(Debug)]
pub(crate) struct ReferencedSegments {
    dir: SegmentDir,
    segments: BTreeMap<SegmentName, Vec<SegmentReference>>,
}

/// One checkpoint's reference to a segment.
#[derive(Clone, Copy, Debug)]
struct SegmentReference {
    last: u64,
    hash: u64,
    is_sealed: bool,
}

impl ReferencedSegments {
    pub(crate) fn new(files: Arc<dyn Files>, dir: PathBuf) -> Self {
        let dir = SegmentDir::new(files, dir, ArchiveOptions::default());
        Self { dir, segments: BTreeMap::new() }
    }

    /// Adds the segments of a checkpoint's archive manifest. Returns the offset of the last record,
    /// or none if the manifest is invalid.
    pub(crate) fn add(&mut self, manifest: &Bytes) -> Option<u64> {
        let ArchiveManifest { sealed, tail } = ArchiveManifest::decode(manifest.clone())?;
        for sealed in sealed {
            let SealedSegment { last, hash, .. } = sealed;
            let reference = SegmentReference { last, hash, is_sealed: true };
            self.segments.entry(sealed.name()).or_default().push(reference);
        }
        if tail.end > 0 {
            let reference = SegmentReference { last: tail.last, hash: tail.hash, is_sealed: false };
            self.segments.entry(SegmentName::original(tail.first)).or_default().push(reference);
        }
        Some(tail.last)
    }

    /// Reads each segment that is in the directory or in a manifest, and describes its contents or
    /// the error.
    pub(crate) fn verify(&self) -> Vec<(PathBuf, Result<String, SegmentError>)> {
        let mut names = self.segments.keys().copied().collect::<Vec<_>>();
        // If the directory cannot be listed, opening the files reports the error.
        names.extend(self.dir.segments().unwrap_or_default());
        names.sort();
        names.dedup();
        let report = |name| (self.dir.path(name), self.segment(name));
        names.into_iter().map(report).collect::<Vec<_>>()
    }

    fn segment(&self, name: SegmentName) -> Result<String, SegmentError> {
        let Some(references) = self.segments.get(&name) else {
            return Ok("not part of any checkpoint".to_owned());
        };
        let mut references = references.clone();
        references.sort_by_key(|reference| reference.last);
        let reader = self.dir.open(name)?;
        let first = name.first;
        let mut scan = reader.scan();
        let mut verifier = SegmentVerifier::new(first);
        for reference in &references {
            verifier.read_to(&reader, &mut scan, reference.last)?;
            verifier.check_hash(&reader, reference.hash)?;
        }
        let last = references.last().map_or(first, |reference| reference.last);
        let records = counted_noun(verifier.read.locations.len(), "record");
        let mut found = format!("{records}, offsets {first} to {last}");
        let end = verifier.read.end;
        if references.iter().any(|reference| reference.is_sealed) {
            // Not the length in the checkpoint, since the file may be another node's copy.
            verifier.check_end(&reader, scan, reader.len()?)?;
            found.push_str(if name.generation == 0 { ", sealed" } else { ", compacted" });
        } else if reader.len()? < end {
            // A scan accepts a last frame without its padding, but a read of the records includes that.
            return Err(reader.corrupt(reader.len()?, "its last record is truncated"));
        } else if reader.len()? > end {
            found.push_str(&format!("; not part of any checkpoint after byte {end}"));
        }
        Ok(found)
    }
}
