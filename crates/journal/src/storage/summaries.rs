//! Summaries of the history, which let a search skip effects that cannot match.
//!
//! They are derived: each node writes its own, no backup has them, and any of them may be deleted at any time.
//!
//! A summary has Bloom filters for each block of about 2,000 events.
//!
//! | extension | what the filters have |
//! |---|---|
//! | `.summary2` | names, tags and correlation ids of events |
//! | `.causes` | message ids and their causes |
//! | `.words` | the words of the keys, callers, inputs, steps and answers of sagas |
//!
//! Only a program with sagas builds the `.words` files, and only in the background: no checkpoint and no compaction
//! waits for them. Encrypted fields and the texts of faults have no words.
//!
//! A filter shows no word, but can confirm a guess. So the name of a `.words` file has a stamp of the generations of
//! its segments. The node removes each file whose stamp differs, and builds it again. It checks after a compaction, a
//! repair, a snapshot and a checkpoint, and at a start.

mod causes;
mod summarized;
mod summary;
mod terms;
mod words;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

use catga_host::Files;
use catga_vocabulary::Offset;
use parking_lot::{Mutex, MutexGuard};

use crate::storage::segment::{
    AtPath, FileKind, SegmentError, UNFINISHED, read_whole, write_whole,
};
use crate::{EffectSearch, Search};

pub(crate) use self::causes::Causes;
pub(crate) use self::summarized::Summarized;
use self::summary::Summary;
pub(crate) use self::summary::{Block, SummaryBuilder};
pub(crate) use self::terms::Terms;
pub(crate) use self::words::Words;

/// The extension of stored summaries without times. They are deleted and built again.
const FORMER_EXTENSION: &str = ".summary";

/// What the name of a file says: `FIRST-LAST`, or `FIRST-LAST-STAMP`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Span {
    first: u64,
    last: u64,
    /// Tells which compactions the effects had been through. Only the files of words have one.
    stamp: Option<u64>,
}

impl Span {
    fn parse(stem: &str) -> Option<Self> {
        let mut numbers = stem.splitn(3, '-').map(|text| u64::from_str_radix(text, 16));
        let first = numbers.next()?.ok()?;
        let last = numbers.next()?.ok()?;
        Some(Self { first, last, stamp: numbers.next().transpose().ok()? })
    }
}

/// The files of one kind of summary.
#[derive(Debug)]
pub(crate) struct Summaries<B> {
    files: Arc<dyn Files>,
    dir: PathBuf,
    incarnation: u64,
    /// The span of each file. Listed at the first use, so that a start does not wait for it.
    ranges: OnceLock<Mutex<BTreeSet<Span>>>,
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

impl Summaries<Words> {
    /// Skips the effects before `before` that lack the words of `search`. It reads at most one file.
    pub(crate) fn skip_before(&self, before: Offset, search: &Search) -> Offset {
        let summary = self.with(before.0.saturating_sub(1));
        summary.map_or(before, |summary| summary.skip_before(before, search))
    }

    /// Removes each file whose stamp is not the `stamp_of` its first and its last offset. True if there was any. The
    /// gaps are summarized again. No [`add`](Self::add) may run meanwhile.
    pub(crate) fn remove_outdated(&self, stamp_of: &dyn Fn(u64, u64) -> u64) -> bool {
        let mut has_removed = false;
        for name in self.files.list(&self.dir).unwrap_or_default() {
            let (stem, extension) = name.split_at(name.find('.').unwrap_or(name.len()));
            let Some(span) = Span::parse(stem) else { continue };
            let is_outdated = if extension == Words::EXTENSION {
                span.stamp != Some(stamp_of(span.first, span.last))
            } else {
                // A crash has left this file. Only the files of words have stamps.
                span.stamp.is_some() && extension.strip_prefix('.') == Some(UNFINISHED)
            };
            // If the removal fails, the next call tries again.
            if is_outdated && self.files.remove(&self.dir.join(&name)).is_ok() {
                self.ranges().remove(&span);
                *self.recent.lock() = None;
                has_removed = true;
            }
        }
        has_removed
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
        let ranges = OnceLock::new();
        let recent = Mutex::default();
        Self { files, dir: dir.join("summaries"), incarnation, ranges, recent }
    }

    /// The first offset that no summary covers, and the last one of that gap if a summary follows.
    pub(crate) fn first_gap(&self) -> (u64, Option<u64>) {
        let mut next = 1;
        for Span { first, last, .. } in self.ranges().iter() {
            if *first > next {
                return (next, Some(first - 1));
            }
            next = next.max(last.saturating_add(1));
        }
        (next, None)
    }

    /// Stores a summary. A summary of words needs a `stamp`.
    pub(crate) async fn add(
        &self,
        builder: SummaryBuilder<B>,
        stamp: Option<u64>,
    ) -> Result<(), SegmentError> {
        let summary = builder.finish();
        let span = Span { first: summary.first(), last: summary.last(), stamp };
        self.files.create_dir(&self.dir).await.at(&self.dir)?;
        let path = self.path(span);
        let payload = summary.encode();
        write_whole(&*self.files, &path, FileKind::Summary, self.incarnation, &payload).await?;
        self.ranges().insert(span);
        Ok(())
    }

    /// The summary that covers `offset`, if there is one.
    fn with(&self, offset: u64) -> Option<Arc<Summary<B>>> {
        let recent = || self.recent.lock();
        let known =
            recent().clone().filter(|summary| (summary.first()..=summary.last()).contains(&offset));
        known.or_else(|| {
            let bound = Span { first: offset, last: u64::MAX, stamp: Some(u64::MAX) };
            let span = *self.ranges().range(..=bound).next_back()?;
            let summary = Arc::new(self.read((offset <= span.last).then_some(span)?)?);
            *recent() = Some(Arc::clone(&summary));
            Some(summary)
        })
    }

    /// Reads a summary. One that is missing or corrupt leaves a gap, which is summarized again.
    fn read(&self, span: Span) -> Option<Summary<B>> {
        let path = self.path(span);
        let found = match read_whole(&*self.files, &path, FileKind::Summary) {
            Err(error) if error.is_temporary() => return None,
            found => found.ok().flatten(),
        };
        let summary = found.filter(|(incarnation, _)| *incarnation == self.incarnation);
        let summary = summary.and_then(|(_, payload)| Summary::decode(&payload));
        let summary =
            summary.filter(|summary| (summary.first(), summary.last()) == (span.first, span.last));
        if summary.is_none() {
            tracing::warn!(path = %path.display(), "cannot read a summary of the history; building it again");
            // If the removal fails, a new summary replaces the file, or the next start detects it again.
            let _ = self.files.remove(&path);
            self.ranges().remove(&span);
        }
        summary
    }

    fn path(&self, Span { first, last, stamp }: Span) -> PathBuf {
        let stamp = stamp.map(|stamp| format!("-{stamp:016x}")).unwrap_or_default();
        self.dir.join(format!("{first:016x}-{last:016x}{stamp}{}", B::EXTENSION))
    }

    fn ranges(&self) -> MutexGuard<'_, BTreeSet<Span>> {
        let ranges = self.ranges.get_or_init(|| {
            // Summaries that are not listed are built again.
            let names = self.files.list(&self.dir).unwrap_or_default();
            for former in names.iter().filter(|name| name.ends_with(FORMER_EXTENSION)) {
                let _ = self.files.remove(&self.dir.join(former));
            }
            let ranges =
                names.iter().filter_map(|name| Span::parse(name.strip_suffix(B::EXTENSION)?));
            Mutex::new(ranges.collect())
        });
        ranges.lock()
    }
}
