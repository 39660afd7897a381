//! Finds the *hot* streams: the streams on which commands have conflicted and waited the most in the last minute.
//!
//! The minute is a sliding window of six buckets of ten seconds. Each bucket has a total and a count for each stream.
//! Tags and views are counted like streams. A command that neither conflicts nor waits never runs this code.

use std::collections::BTreeMap;
use std::time::Duration;

use catga_vocabulary::StreamName;
use parking_lot::Mutex;

use crate::base::context::NodeContext;
use crate::base::error_texts::ErrorWatch;

/// The limit on the streams in one bucket. A bucket that reaches this number keeps only the hotter half of its streams.
const STREAMS_MAX: usize = 256;

/// The length of one bucket.
const BUCKET_SECONDS: u64 = 10;

/// The number of buckets in the window.
const BUCKETS: u64 = 6;

/// The kind of thing for which commands compete.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Contended {
    /// A stream.
    #[default]
    Stream,
    /// A tag. In a [`HotStream`], the [`StreamName`] then holds the text of the tag.
    Tag,
    /// A projection, a table or the indexes of an aggregate, which handlers with a `Tx` read. In a [`HotStream`], the
    /// [`StreamName`] then holds the name of the view.
    View,
}

/// The conflicts and the waits of commands on one stream, or on all streams together.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Contention {
    /// The number of attempts that ended in a conflict with another command.
    pub conflicts: u64,
    /// The total duration of all waits.
    pub waited: Duration,
    /// How often a command has waited in the queue of the stream.
    waits_for_turn: u64,
    /// How often a command has waited for the verdict on the previous command.
    waits_for_verdict: u64,
}

impl Contention {
    /// The number of commands that waited.
    pub fn commands(&self) -> u64 {
        // Take the maximum, not the sum: one command may wait in both ways, and must not count twice.
        self.waits_for_turn.max(self.waits_for_verdict)
    }

    /// The measure by which streams are ranked: the time waited, plus a millisecond for each conflict.
    pub fn heat(&self) -> Duration {
        self.waited + Duration::from_millis(self.conflicts)
    }

    fn add(&mut self, other: &Self) {
        self.conflicts += other.conflicts;
        self.waited += other.waited;
        self.waits_for_turn += other.waits_for_turn;
        self.waits_for_verdict += other.waits_for_verdict;
    }
}

/// A stream, a tag or a view with its contention.
pub type HotStream = ((Contended, StreamName), Contention);

/// The contention of each stream or tag.
type ContentionByStream = BTreeMap<(Contended, StreamName), Contention>;

/// The buckets of the last minute, oldest first. The newest bucket may still be filling.
#[derive(Debug, Default)]
pub(crate) struct HotStreams(Mutex<Vec<Bucket>>);

/// The contention within ten seconds.
#[derive(Debug)]
struct Bucket {
    /// Which ten seconds these are, counted from the start of the host's clock.
    number: u64,
    /// The journal offset at which the bucket was created. The key of a stream may name a person, so the bucket is
    /// discarded if any person is erased after this point.
    since: ErrorWatch,
    /// The sum over all streams, including those that were dropped from `streams`.
    total: Contention,
    streams: ContentionByStream,
}

/// Measures one wait of a command. The wait is counted when this guard is dropped, so it also counts if the command
/// gives up.
pub(crate) struct StreamWait<'a> {
    node: &'a NodeContext,
    stream: &'a StreamName,
    /// When the wait began, on the clock of the host.
    since_us: u64,
    subject: Contended,
    /// True if the command waits for a verdict, and false if it waits for its turn.
    is_for_verdict: bool,
}

impl HotStreams {
    /// The length of the period that the buckets cover at `now`, if counting began at `since`.
    pub(super) fn covered(since: Duration, now: Duration) -> Duration {
        let oldest_bucket = bucket_number(now).saturating_sub(BUCKETS - 1);
        let window_start = Duration::from_secs(oldest_bucket * BUCKET_SECONDS);
        now.saturating_sub(since.max(window_start))
    }

    /// Counts one conflict on `stream`.
    #[cold]
    pub(crate) fn conflict(node: &NodeContext, subject: Contended, stream: &StreamName) {
        Self::add(node, subject, stream, &Contention { conflicts: 1, ..Contention::default() });
    }

    /// Adds `more` to the counts of `stream` in the current bucket.
    fn add(node: &NodeContext, subject: Contended, stream: &StreamName, more: &Contention) {
        if !node.recorder.is_on() {
            return;
        }

        let current = bucket_number(node.host.now());
        let mut buckets = node.recorder.hot_streams.0.lock();
        if buckets.last().is_none_or(|last| last.number < current) {
            buckets.retain(|bucket| bucket.is_in_window(current));
            buckets.push(Bucket {
                number: current,
                since: node.error_texts.watch(),
                total: Contention::default(),
                streams: BTreeMap::new(),
            });
        }

        let Bucket { total, streams, .. } = buckets.last_mut().expect("a part was just added");
        total.add(more);
        streams.entry((subject, stream.clone())).or_default().add(more);
        if streams.len() >= STREAMS_MAX {
            let hotter_half = hottest(std::mem::take(streams), STREAMS_MAX / 2);
            *streams = hotter_half.into_iter().collect();
        }
    }

    /// Returns the contention of all streams together in the last minute, and a list of the hottest streams with at
    /// most `most` entries.
    pub(crate) fn read(node: &NodeContext, most: usize) -> (Contention, Vec<HotStream>) {
        let mut buckets = node.recorder.hot_streams.0.lock();
        let current = bucket_number(node.host.now());
        buckets.retain(|bucket| {
            bucket.is_in_window(current) && !node.error_texts.has_erasure_after(bucket.since)
        });

        let mut total = Contention::default();
        let mut streams = ContentionByStream::new();
        for bucket in buckets.iter() {
            total.add(&bucket.total);
            for (stream, contention) in &bucket.streams {
                streams.entry(stream.clone()).or_default().add(contention);
            }
        }
        // Commands need the lock too, so it is released before the sorting.
        drop(buckets);
        (total, hottest(streams, most))
    }
}

impl Bucket {
    /// True if this bucket belongs to the minute that ends with the bucket number `current`.
    fn is_in_window(&self, current: u64) -> bool {
        self.number + BUCKETS > current
    }
}

/// The number of the bucket that contains `time`.
fn bucket_number(time: Duration) -> u64 {
    time.as_secs() / BUCKET_SECONDS
}

/// Sorts `streams` by their heat, hottest first, and keeps at most `most` of them.
fn hottest(streams: ContentionByStream, most: usize) -> Vec<HotStream> {
    let mut streams = Vec::from_iter(streams);
    streams.sort_by_key(|(_, contention)| std::cmp::Reverse(contention.heat()));
    streams.truncate(most);
    streams
}

impl<'a> StreamWait<'a> {
    /// Begins to measure a command's wait in the queue of `stream`.
    pub(crate) fn for_turn(
        node: &'a NodeContext,
        subject: Contended,
        stream: &'a StreamName,
    ) -> Self {
        let since_us = node.host.now().as_micros() as u64;
        Self { node, stream, since_us, subject, is_for_verdict: false }
    }

    /// Begins to measure a command's wait for the verdict on the previous command on `stream`.
    pub(crate) fn for_verdict(
        node: &'a NodeContext,
        subject: Contended,
        stream: &'a StreamName,
    ) -> Self {
        let mut wait = Self::for_turn(node, subject, stream);
        wait.is_for_verdict = true;
        wait
    }
}

impl Drop for StreamWait<'_> {
    fn drop(&mut self) {
        let waited = self.node.host.now().saturating_sub(Duration::from_micros(self.since_us));
        let more = Contention {
            conflicts: 0,
            waited,
            waits_for_turn: u64::from(!self.is_for_verdict),
            waits_for_verdict: u64::from(self.is_for_verdict),
        };
        HotStreams::add(self.node, self.subject, self.stream, &more);
    }
}
