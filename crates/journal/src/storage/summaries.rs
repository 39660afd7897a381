//! Summaries of the history, which let a search skip effects that cannot match.
//!
//! They are derived: each node writes its own, no backup has them, and any of them may be deleted at any time.

mod summary;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

use catga_core::Offset;
use catga_host::Files;
use parking_lot::{Mutex, MutexGuard};

use self::summary::Summary;
use crate::Search;
use crate::storage::segment::{FileKind, SegmentError, read_whole, write_whole};

pub(crate) use self::summary::SummaryBuilder;

const EXTENSION: &str = ".summary2";

/// The extension of summaries without times, which earlier builds write. They are deleted and built again.
const FORMER_EXTENSION: &str = ".summary";

/// The directory of the summaries.
#[derive(Debug)]
pub(crate) struct Summaries {
    files: Arc<dyn Files>,
    dir: PathBuf,
    incarnation: u64,
    /// The last offset of each file, by its first. Listed at the first use, so that a start does not wait for it.
    ranges: OnceLock<Mutex<BTreeMap<u64, u64>>>,
    /// The summary that was read last: a reader queries it again after each page.
    recent: Mutex<Option<Arc<Summary>>>,
}

impl Summaries {
    /// The summaries of the replica in `dir`.
    pub(crate) fn open(files: Arc<dyn Files>, dir: &Path, incarnation: u64) -> Self {
        let (ranges, recent) = (OnceLock::new(), Mutex::default());
        Self { files, dir: dir.join("summaries"), incarnation, ranges, recent }
    }

    /// See [`Journal::skip_after`](crate::Journal::skip_after).
    pub(crate) fn skip_after(&self, after: Offset, search: &Search) -> Offset {
        let summary = self.with(after.0.saturating_add(1), search);
        summary.map_or(after, |summary| summary.skip_after(after, search))
    }

    /// See [`Journal::skip_before`](crate::Journal::skip_before).
    pub(crate) fn skip_before(&self, before: Offset, search: &Search) -> Offset {
        let summary = self.with(before.0.saturating_sub(1), search);
        summary.map_or(before, |summary| summary.skip_before(before, search))
    }

    /// The first offset that no summary covers, and the last one of that gap if a summary follows.
    pub(crate) fn first_gap(&self) -> (u64, Option<u64>) {
        let mut next = 1;
        for (first, last) in self.ranges().iter() {
            if *first > next {
                return (next, Some(first - 1));
            }
            next = next.max(last.saturating_add(1));
        }
        (next, None)
    }

    /// Stores a summary.
    pub(crate) async fn add(&self, builder: SummaryBuilder) -> Result<(), SegmentError> {
        let summary = builder.finish();
        let (first, last) = (summary.first(), summary.last());
        self.files.create_dir(&self.dir).await.map_err(|e| SegmentError::io(&self.dir, e))?;
        let (path, payload) = (self.path(first, last), summary.encode());
        write_whole(&*self.files, &path, FileKind::Summary, self.incarnation, &payload).await?;
        self.ranges().insert(first, last);
        Ok(())
    }

    /// The summary that covers `offset`, unless there is none or `search` matches all events.
    fn with(&self, offset: u64, search: &Search) -> Option<Arc<Summary>> {
        if search.is_for_all() {
            return None;
        }
        let recent = || self.recent.lock();
        let known = recent().clone().filter(|it| (it.first()..=it.last()).contains(&offset));
        known.or_else(|| {
            let (&first, &last) = self.ranges().range(..=offset).next_back()?;
            let summary = Arc::new(self.read(first, (offset <= last).then_some(last)?)?);
            *recent() = Some(Arc::clone(&summary));
            Some(summary)
        })
    }

    /// Reads a summary. One that is missing or corrupt leaves a gap, which is summarized again.
    fn read(&self, first: u64, last: u64) -> Option<Summary> {
        let path = self.path(first, last);
        let found = match read_whole(&*self.files, &path, FileKind::Summary) {
            Err(error) if error.is_temporary() => return None,
            found => found.ok().flatten(),
        };
        let summary = found.filter(|(incarnation, _)| *incarnation == self.incarnation);
        let summary = summary.and_then(|(_, payload)| Summary::decode(&payload));
        let summary = summary.filter(|summary| (summary.first(), summary.last()) == (first, last));
        if summary.is_none() {
            tracing::warn!(path = %path.display(), "cannot read a summary of the history; building it again");
            // If the removal fails, a new summary replaces the file, or the next start detects it again.
            let _ = self.files.remove(&path);
            self.ranges().remove(&first);
        }
        summary
    }

    fn path(&self, first: u64, last: u64) -> PathBuf {
        self.dir.join(format!("{first:016x}-{last:016x}{EXTENSION}"))
    }

    fn ranges(&self) -> MutexGuard<'_, BTreeMap<u64, u64>> {
        let ranges = self.ranges.get_or_init(|| {
            // Summaries that are not listed are built again.
            let names = self.files.list(&self.dir).unwrap_or_default();
            for former in names.iter().filter(|name| name.ends_with(FORMER_EXTENSION)) {
                let _ = self.files.remove(&self.dir.join(former));
            }
            let number = |text| u64::from_str_radix(text, 16).ok();
            let ranges = names.iter().filter_map(|name| {
                let (first, last) = name.strip_suffix(EXTENSION)?.split_once('-')?;
                Some((number(first)?, number(last)?))
            });
            Mutex::new(ranges.collect())
        });
        ranges.lock()
    }
}
