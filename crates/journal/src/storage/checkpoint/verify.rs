use std::path::{Path, PathBuf};
use std::sync::Arc;

use catga_host::Files;

use super::store::CheckpointStore;
use crate::storage::archive::verify::ReferencedSegments;
use crate::storage::index;
use crate::storage::plural::counted_noun;
use crate::storage::segment::SegmentError;

/// A report on one file of a replica, for tools.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct FileReport {
    /// The file.
    pub path: PathBuf,
    /// A description of its contents, or the error, without the path.
    pub found: Result<String, String>,
}

impl FileReport {
    /// The result of reading the file at `path`.
    pub fn new(path: PathBuf, found: Result<String, impl ToString>) -> Self {
        let found = found.map_err(|error| {
            let error = error.to_string();
            let what = error.strip_prefix(&*path.to_string_lossy());
            let what = what.and_then(|what| what.strip_prefix(' ').or(what.strip_prefix(": ")));
            what.map(ToOwned::to_owned).unwrap_or(error)
        });
        Self { path, found }
    }
}

/// Reads every byte of the checkpoints, the history and the index in `dir`. Reports each file once,
/// and also each missing file that a checkpoint needs. Changes nothing. A running replica may
/// change the files meanwhile.
pub fn verify_history(files: &Arc<dyn Files>, dir: &Path) -> Vec<FileReport> {
    let checkpoints = CheckpointStore::new(Arc::clone(files), dir.to_owned());
    let paths = match checkpoints.newest_first() {
        Ok(paths) => paths,
        Err(error) => return vec![FileReport::new(dir.to_owned(), Err(error))],
    };
    let mut references = ReferencedSegments::new(Arc::clone(files), checkpoints.history_dir());
    let mut tables = Vec::new();
    let mut reports = Vec::new();
    for path in paths {
        let found = checkpoints.read_alone(&path).and_then(|(offset, checkpoint)| {
            if references.add(&checkpoint.archive) != Some(offset) {
                let what = "its offset differs from that of its history";
                return Err(SegmentError::foreign(&path, what));
            }
            tables.extend(&checkpoint.tables);
            let tables = counted_noun(checkpoint.tables.len() as u64, "table");
            let term = checkpoint.index.term;
            let index = checkpoint.index.index;
            Ok(format!("offset {offset}, entry {index} of term {term}, {tables}"))
        });
        reports.push(FileReport::new(path, found));
    }
    let segments = references.verify();
    let tables = index::verify::verify(Arc::clone(files), checkpoints.index_dir(), &tables);
    for (path, found) in segments.into_iter().chain(tables) {
        reports.push(FileReport::new(path, found));
    }
    reports
}
