//! Finds the segments of a log, and checks that none is missing.

use std::io;
use std::path::Path;

use catga_host::{Files, Open};
use catga_journal::segment::{SegmentError, Tail, is_zeroed};

use super::StorageError;
use super::replay::{CUT_SHORT, Replay, ScannedSegment};
use super::segments::segment_path;

/// The size of a segment's head.
const HEAD_BYTES: u64 = 64;

/// The segments of a log by their state.
#[derive(Default)]
pub(super) struct SegmentSurvey {
    /// Purged segments that reappeared after a power loss.
    pub(super) purged: Vec<u64>,
    pub(super) used: Vec<(u64, ScannedSegment)>,
    /// The spare segment, possibly incomplete, that no other segment refers to.
    pub(super) spare: Option<u64>,
}

/// Reads and replays all segments.
///
/// # Errors
/// When a segment is corrupted, or missing without having been purged.
pub(super) fn survey(
    files: &dyn Files,
    dir: &Path,
    replay: &mut Replay,
) -> Result<SegmentSurvey, StorageError> {
    let numbers = numbers(files, dir)?;
    let (purged, run) = numbers.split_at(start_of_last_run(&numbers));
    let mut survey = SegmentSurvey { purged: purged.to_vec(), ..SegmentSurvey::default() };
    for number in run {
        let path = segment_path(dir, *number);
        let read = replay.segment(files, dir, *number);
        if run.last() == Some(number) && survey.is_spare(files, &path, read.as_ref())? {
            survey.spare = Some(*number);
            break;
        }
        if let Some((former, before)) = survey.used.last().filter(|(_, before)| !before.is_sealed())
        {
            return Err(StorageError::Corrupt {
                path: segment_path(dir, *former),
                at: before.end(),
                what: "its end is missing, although the log continues in the next segment"
                    .to_owned(),
            });
        }
        let read = read?;
        if let Tail::Damaged { at } = read.tail {
            let what = "durable data was changed".to_owned();
            return Err(StorageError::Corrupt { path, at, what });
        }
        if read.is_cut_short {
            return Err(StorageError::Corrupt { path, at: read.end(), what: CUT_SHORT.to_owned() });
        }
        survey.used.push((*number, read));
    }
    survey.check(dir, replay, run.first().copied())?;
    Ok(survey)
}

impl SegmentSurvey {
    /// Fails if a needed segment or entry is missing before `first` or after the last segment.
    /// `first` is the first segment after the last gap.
    pub(super) fn check(
        &self,
        dir: &Path,
        replay: &mut Replay,
        first: Option<u64>,
    ) -> Result<(), StorageError> {
        let Some(first) = first else { return Ok(()) };
        let missing = |number, beside| {
            let path = segment_path(dir, number);
            let beside = segment_path(dir, beside);
            Err(StorageError::Missing { path, beside })
        };
        // Checked first: the newest segment says what was purged.
        if let Some((last, _)) = self.used.last().filter(|(_, read)| read.has_next) {
            return missing(last + 1, *last);
        }
        let lost = replay.lost_entries();
        if let Some(before) = replay.missing_before(first) {
            return missing(before, first);
        }
        if let Some((from, to)) = lost {
            let what = format!("entries {from} to {to} before it are missing");
            return Err(StorageError::Corrupt { path: segment_path(dir, first), at: 0, what });
        }
        Ok(())
    }

    /// True if the newest segment is a spare: it has no records, and its head may be incomplete.
    /// The segment before a spare may be unsealed, or have an unsynced seal. A segment that its
    /// predecessor refers to was complete, so it is never a spare.
    pub(super) fn is_spare(
        &self,
        files: &dyn Files,
        path: &Path,
        read: Result<&ScannedSegment, &StorageError>,
    ) -> Result<bool, StorageError> {
        match self.used.last() {
            Some((_, before)) if before.has_next => return Ok(false),
            // The only segment is the log itself, and must not count as spare.
            None if read.is_ok_and(|read| !read.may_be_unfinished()) => return Ok(false),
            _ => {}
        }
        match read {
            Ok(read) => Ok(read.frames == 0 && !matches!(read.tail, Tail::Damaged { .. })),
            Err(StorageError::File(SegmentError::Damaged { at: 0, .. })) => {
                Ok(is_blank(files, path)
                    .map_err(|source| SegmentError::Io { path: path.to_owned(), source })?)
            }
            Err(_) => Ok(false),
        }
    }
}

/// The position of the first segment after the last gap. Segments are purged from the oldest on,
/// and any of them may reappear after a power loss.
pub(super) fn start_of_last_run(numbers: &[u64]) -> usize {
    let gap = numbers.windows(2).rposition(|pair| pair[0] + 1 != pair[1]);
    gap.map_or(0, |gap| gap + 1)
}

/// True if the file is empty after its head.
fn is_blank(files: &dyn Files, path: &Path) -> io::Result<bool> {
    const CHUNK: u64 = 256 << 10;
    let file = files.open(path, Open::Read)?;
    let len = file.len()?;
    let mut at = HEAD_BYTES;
    while at < len {
        let mut chunk = vec![0; usize::try_from((len - at).min(CHUNK)).unwrap_or_default()];
        file.read_at(&mut chunk, at)?;
        if !is_zeroed(&chunk) {
            return Ok(false);
        }
        at += chunk.len() as u64;
    }
    Ok(true)
}

pub(super) fn numbers(files: &dyn Files, dir: &Path) -> Result<Vec<u64>, StorageError> {
    let names = files.list(dir);
    let names = names.map_err(|source| StorageError::Directory { path: dir.to_owned(), source })?;
    let number = |name: &String| u64::from_str_radix(name.strip_suffix(".log")?, 16).ok();
    Ok(names.iter().filter_map(number).collect())
}
