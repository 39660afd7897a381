use std::collections::BTreeSet;
use std::path::PathBuf;

use catga_journal::segment::{FileKind, FrameKind, SegmentReader};
use catga_testkit::disk::SimDisk;
use fastrand::Rng;

use super::machine::{DATA, Machine};
use crate::{Coverage, Invariant, Violation};

/// Length of a frame's header.
const FRAME_BYTES: u64 = 24;

/// The kinds of log frames that contain a vote.
const VOTES: [FrameKind; 2] =
    [FrameKind(FrameKind::OWNER.0 + 3), FrameKind(FrameKind::OWNER.0 + 5)];

/// A flipped bit in a file that a node needs to start.
///
/// A node must not start on a corrupted log. If the newest checkpoint is corrupted, it starts from
/// the one before.
#[derive(Debug)]
pub(super) struct Corruption {
    what: CorruptedFile,
    path: PathBuf,
    at: u64,
    /// Number of the process that ran when the bit was flipped.
    incarnation: u64,
    /// The byte after the flip.
    byte: u8,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum CorruptedFile {
    Log,
    Vote,
    Checkpoint,
}

impl Corruption {
    /// Flips a bit on the disk of a machine, if it has a suitable file.
    pub(super) fn of(machine: &Machine, rng: &mut Rng) -> Option<Self> {
        let disk = machine.host.disk();
        let (what, path, at) = match rng.u8(0..3) {
            0 => {
                let path = rng.choice(paths(disk, &["checkpoint", "snapshot"]))?;
                let length = disk.contents(&path).ok()?.len() as u64;
                (CorruptedFile::Checkpoint, path, rng.u64(..length.max(1)))
            }
            _ => in_log(disk, rng)?,
        };
        disk.flip_bit(&path, at).ok()?;
        let byte = byte(disk, &path, at)?;
        Some(Self { what, path, at, incarnation: machine.incarnation(), byte })
    }

    pub(super) fn count(&self, coverage: &mut Coverage) {
        let cluster = &mut coverage.cluster;
        match self.what {
            CorruptedFile::Log => cluster.rotten_logs += 1,
            CorruptedFile::Vote => cluster.rotten_votes += 1,
            CorruptedFile::Checkpoint => cluster.rotten_checkpoints += 1,
        }
    }

    /// Returns true if the process has not been restarted since, and so has not read the file.
    pub(super) fn is_unread(&self, machine: &Machine) -> bool {
        machine.incarnation() == self.incarnation
    }

    /// Checks that a node that serves did not need the corrupted data.
    ///
    /// # Errors
    /// If the corrupted log is still in use.
    pub(super) fn check_tolerated(&self, machine: &Machine) -> Result<(), Violation> {
        let is_there = byte(machine.host.disk(), &self.path, self.at) == Some(self.byte);
        match is_there && self.what != CorruptedFile::Checkpoint {
            true => {
                let (name, path, at) = (machine.name(), self.path.display(), self.at);
                let what = format!("{name} serves although byte {at} of {path} is corrupted");
                Err(Invariant::Durability.broken(what))
            }
            false => Ok(()),
        }
    }
}

/// Chooses a byte of a log frame that a later, synced write records as synced. Corruption in any other frame can look
/// like an incomplete write after a power cut.
fn in_log(disk: &SimDisk, rng: &mut Rng) -> Option<(CorruptedFile, PathBuf, u64)> {
    let mut found = Vec::new();
    for path in paths(disk, &["log"]) {
        // A preallocated segment may have no header yet.
        let Ok(reader) = SegmentReader::open(disk, &path, FileKind::Log) else { continue };
        let mut scan = reader.scan();
        let mut frames = Vec::new();
        let mut marks = Vec::new();
        while let Ok(Some(frame)) = scan.next() {
            marks.push((frame.end(), scan.synced()));
            frames.push(frame);
        }
        let lasting = marks.into_iter().rfind(|(end, _)| *end <= scan.synced());
        frames.retain(|frame| lasting.is_some_and(|(_, synced)| frame.end() <= synced));
        found.extend(frames.into_iter().map(|frame| (path.clone(), frame)));
    }
    // Choose the kind first, because votes are rare.
    let kinds: BTreeSet<_> = found.iter().map(|(_, frame)| frame.kind).collect();
    let kind = rng.choice(kinds)?;
    found.retain(|(_, frame)| frame.kind == kind);
    let (path, frame) = rng.choice(found)?;
    let at = frame.at + rng.u64(..FRAME_BYTES + frame.payload.len() as u64);
    let what = if VOTES.contains(&kind) { CorruptedFile::Vote } else { CorruptedFile::Log };
    Some((what, path, at))
}

/// Returns all files with one of the extensions.
fn paths(disk: &SimDisk, ends: &[&str]) -> Vec<PathBuf> {
    let mut paths = disk.paths();
    paths.retain(|path| path.starts_with(DATA));
    paths.retain(|path| path.extension().is_some_and(|end| ends.iter().any(|it| end == *it)));
    paths
}

fn byte(disk: &SimDisk, path: &PathBuf, at: u64) -> Option<u8> {
    disk.contents(path).ok()?.get(usize::try_from(at).ok()?).copied()
}
