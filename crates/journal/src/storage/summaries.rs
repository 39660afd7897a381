//! Summaries of the history, which let a search skip effects that cannot match.
//!
//! They are derived: each node writes its own, no backup has them, and any of them may be deleted at any time.

mod causes;
mod summary;
mod terms;

use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

use catga_core::Offset;
use catga_core::sorted::VecSet;
use catga_host::Files;
use parking_lot::{Mutex, MutexGuard};

use crate::storage::segment::{AtPath, FileKind, SegmentError, read_whole, write_whole};
use crate::{EffectSearch, Search};

pub(crate) use self::causes::Causes;
use self::summary::Summary;
pub(crate) use self::summary::{Block, SummaryBuilder};
pub(crate) use self::terms::Terms;

/// The extension of summaries without times, which earlier builds write. They are deleted and built again.
const FORMER_EXTENSION: &str = ".summary";

/// The files of one kind of summary.
#[derive(Debug)]
pub(crate) struct Summaries<B> {
    files: Arc<dyn Files>,
    dir: PathBuf,
    incarnation: u64,
    /// The first and the last offset of each file. Listed at the first use, so that a start does not wait for it.
    ranges: OnceLock<Mutex<VecSet<(u64, u64)>>>,
    /// The summary that was read last: a reader queries it again after each page.
    recent: Mutex<Option<Arc<Summary<B>>>>,
}

impl Summaries<Terms> {
    /// See [`Journal::skip_after`](crate::Journal::skip_after).
    pub(crate) fn skip_after(&self, after: Offset, search: &Search) -> Offset {
        let summary = (!search.is_for_all()).then(|| self.with(after.0.saturating_add(1)));
        summary.flatten().map_or(after, |summary| summary.skip_after(after, search))
    }

    /// See [`Journal::skip_before`](crate::Journal::skip_before).
    pub(crate) fn skip_before(&self, before: Offset, search: &Search) -> Offset {
        let summary = (!search.is_for_all()).then(|| self.with(before.0.saturating_sub(1)));
        summary.flatten().map_or(before, |summary| summary.skip_before(before, search))
    }
}

impl Summaries<Causes> {
    /// Takes effects that cannot match out of `search`, which is not done. It reads at most one file.
    pub(crate) fn narrow(&self, search: &mut EffectSearch) {
        if !search.is_for_all()
            && let Some(summary) = self.with(search.next_offset().0)
        {
            summary.narrow(search);
        }
    }
}

impl<B: Block> Summaries<B> {
    /// The summaries of the replica in `dir`.
    pub(crate) fn open(files: Arc<dyn Files>, dir: &Path, incarnation: u64) -> Self {
        let (ranges, recent) = (OnceLock::new(), Mutex::default());
        Self { files, dir: dir.join("summaries"), incarnation, ranges, recent }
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
    pub(crate) async fn add(&self, builder: SummaryBuilder<B>) -> Result<(), SegmentError> {
        let summary = builder.finish();
        let (first, last) = (summary.first(), summary.last());
        self.files.create_dir(&self.dir).await.at(&self.dir)?;
        let (path, payload) = (self.path(first, last), summary.encode());
        write_whole(&*self.files, &path, FileKind::Summary, self.incarnation, &payload).await?;
        self.ranges().insert((first, last));
        Ok(())
    }

    /// The summary that covers `offset`, if there is one.
    fn with(&self, offset: u64) -> Option<Arc<Summary<B>>> {
        let recent = || self.recent.lock();
        let known = recent().clone().filter(|it| (it.first()..=it.last()).contains(&offset));
        known.or_else(|| {
            let ranges = self.ranges();
            let (first, last) = *ranges[..ranges.partition_point(|it| it.0 <= offset)].last()?;
            drop(ranges);
            let summary = Arc::new(self.read(first, (offset <= last).then_some(last)?)?);
            *recent() = Some(Arc::clone(&summary));
            Some(summary)
        })
    }

    /// Reads a summary. One that is missing or corrupt leaves a gap, which is summarized again.
    fn read(&self, first: u64, last: u64) -> Option<Summary<B>> {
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
            self.ranges().remove(&(first, last));
        }
        summary
    }

    fn path(&self, first: u64, last: u64) -> PathBuf {
        self.dir.join(format!("{first:016x}-{last:016x}{}", B::EXTENSION))
    }

    fn ranges(&self) -> MutexGuard<'_, VecSet<(u64, u64)>> {
        let ranges = self.ranges.get_or_init(|| {
            // Summaries that are not listed are built again.
            let names = self.files.list(&self.dir).unwrap_or_default();
            for former in names.iter().filter(|name| name.ends_with(FORMER_EXTENSION)) {
                let _ = self.files.remove(&self.dir.join(former));
            }
            let number = |text| u64::from_str_radix(text, 16).ok();
            let ranges = names.iter().filter_map(|name| {
                let (first, last) = name.strip_suffix(B::EXTENSION)?.split_once('-')?;
                Some((number(first)?, number(last)?))
            });
            Mutex::new(ranges.collect())
        });
        ranges.lock()
    }
}
