use std::path::{Path, PathBuf};

use catga_host::Files;
use catga_journal::FileReport;

use super::StorageError;
use super::replay::{CUT_SHORT, Replay, ScannedSegment};
use super::segments::segment_path;
use super::survey::{SegmentSurvey, numbers, start_of_last_run, survey};
use crate::LogId;

/// Verifies every file of the log in `dir` without changing it.
pub fn verify_log(files: &dyn Files, dir: &Path) -> Vec<FileReport> {
    verify_expecting(files, dir, false)
}

/// As [`verify_log`]. If the log `existed`, its first segment cannot be a spare.
pub(crate) fn verify_expecting(files: &dyn Files, dir: &Path, existed: bool) -> Vec<FileReport> {
    let numbers = match numbers(files, dir) {
        Ok(numbers) => numbers,
        Err(error) => return vec![FileReport::new(dir.to_owned(), Err(error))],
    };
    let mut replay = Replay::new(0);
    let mut segments = SegmentSurvey::default();
    let mut reports: Vec<FileReport> = Vec::new();
    // The end of the previous segment, if it is not sealed.
    let mut open: Option<u64> = None;
    let (purged, run) = numbers.split_at(start_of_last_run(&numbers));
    for number in run {
        let path = segment_path(dir, *number);
        let read = replay.segment(files, dir, *number);
        let result = match segments.is_spare(files, &path, read.as_ref()) {
            Ok(true) if existed && run == [1] => Err(CUT_SHORT.to_owned()),
            Ok(true) if run.last() == Some(number) => {
                Ok("created in advance, not used yet".to_owned())
            }
            Err(error) => Err(error.to_string()),
            Ok(_) => {
                if let (Some(end), Some(before)) = (open, reports.last_mut())
                    && before.found.is_ok()
                {
                    before.found = Err(format!("its end is missing, from byte {end} on"));
                }
                open = read.as_ref().ok().and_then(ScannedSegment::open_end);
                let result =
                    read.as_ref().map_err(ToString::to_string).and_then(ScannedSegment::verdict);
                segments.used.extend(read.ok().map(|read| (*number, read)));
                result
            }
        };
        reports.push(FileReport::new(path, result));
    }
    // A corrupted file hides whether others are missing.
    let is_readable = reports.iter().all(|report| report.found.is_ok());
    let corruption =
        is_readable.then(|| segments.check(dir, &mut replay, run.first().copied()).err());
    let (path, what) = corruption.flatten().map(finding).unzip();
    let before_first = run.first().zip(path.as_ref());
    let is_lost = before_first.is_some_and(|(first, path)| *path < segment_path(dir, *first));
    let purged = purged.iter().map(|number| {
        let result = if is_lost { "the next segment is missing" } else { PURGED };
        FileReport::new(segment_path(dir, *number), Ok::<_, String>(result.to_owned()))
    });
    reports.splice(0..0, purged);
    if let Some((path, what)) = path.zip(what) {
        match reports.iter_mut().find(|report| report.path == path) {
            Some(report) => report.found = Err(what),
            None => reports.push(FileReport::new(path, Err(what))),
        }
    }
    reports
}

/// The last purged log id in the log in `dir`; none if the log cannot be read.
pub(crate) fn purged(files: &dyn Files, dir: &Path) -> Option<LogId> {
    let mut replay = Replay::new(0);
    survey(files, dir, &mut replay).ok()?;
    replay.state.purged
}

const PURGED: &str = "purged; the next start removes it";

/// Converts an error about the whole log to a finding about one file.
fn finding(error: StorageError) -> (PathBuf, String) {
    match error {
        StorageError::Missing { path, beside } => {
            (path, format!("it is missing: {} shows that it existed", beside.display()))
        }
        StorageError::Corrupt { path, what, .. } => (path, what),
        error => (PathBuf::new(), error.to_string()),
    }
}
