//! Counts the conflicts and the waiting of commands by stream. Only commands that conflict or wait come here.

use std::time::Duration;

use catga_core::StreamName;
use catga_core::sorted::{VecMap, sort_by_key};
use parking_lot::Mutex;

use crate::base::context::NodeContext;
use crate::base::error_texts::ErrorWatch;

/// The most streams in a part of the minute. A full part keeps its hotter half.
const STREAMS_MAX: usize = 256;
const PART_SECONDS: u64 = 10;
const PARTS: u64 = 6;

/// What commands queue for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Contended {
    /// A stream.
    #[default]
    Stream,
    /// A tag, whose text stands in the place of a stream's name.
    Tag,
}

/// The conflicts and the waiting on one stream, or on all.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Contention {
    /// The attempts that lost against another command.
    pub conflicts: u64,
    /// The sum of all waits.
    pub waited: Duration,
    /// The waits for a turn, and those for the verdict on the previous command. One command may have both.
    waits: [u64; 2],
}

impl Contention {
    /// The number of commands that waited.
    pub fn commands(&self) -> u64 {
        self.waits[0].max(self.waits[1])
    }

    /// Ranks streams: the waiting, and a millisecond for each conflict.
    pub fn heat(&self) -> Duration {
        self.waited + Duration::from_millis(self.conflicts)
    }

    fn add(&mut self, other: &Self) {
        self.conflicts += other.conflicts;
        self.waited += other.waited;
        self.waits = [self.waits[0] + other.waits[0], self.waits[1] + other.waits[1]];
    }
}

/// The parts of the last minute, oldest first. The newest is incomplete.
#[derive(Debug, Default)]
pub(crate) struct HotStreams(Mutex<Vec<Part>>);

#[derive(Debug)]
struct Part {
    /// Counted from the start of the host.
    number: u64,
    /// A key may name a person, so an erasure ends the part.
    since: ErrorWatch,
    total: Contention,
    streams: VecMap<(Contended, StreamName), Contention>,
}

/// Counts a wait when it is dropped, so also that of a command which gives up.
pub(crate) struct StreamWait<'a> {
    node: &'a NodeContext,
    stream: &'a StreamName,
    since_us: u64,
    subject: Contended,
    is_for_verdict: bool,
}

impl HotStreams {
    /// The time that the parts cover at `now`, if counting began at `since`.
    pub(super) fn covered(since: Duration, now: Duration) -> Duration {
        let first = (now.as_secs() / PART_SECONDS).saturating_sub(PARTS - 1);
        now.saturating_sub(since.max(Duration::from_secs(first * PART_SECONDS)))
    }

    #[cold]
    pub(crate) fn conflict(node: &NodeContext, subject: Contended, stream: &StreamName) {
        Self::add(node, subject, stream, &Contention { conflicts: 1, ..Contention::default() });
    }

    fn add(node: &NodeContext, subject: Contended, stream: &StreamName, more: &Contention) {
        if !node.recorder.is_on() {
            return;
        }
        let number = node.host.now().as_secs() / PART_SECONDS;
        let mut minute = node.recorder.hot_streams.0.lock();
        if minute.last().is_none_or(|last| last.number < number) {
            minute.retain(|part| part.number + PARTS > number);
            let (total, streams) = Default::default();
            minute.push(Part { number, since: node.error_texts.watch(), total, streams });
        }
        let Part { total, streams, .. } = minute.last_mut().expect("a part was just added");
        total.add(more);
        streams.entry((subject, stream.clone())).or_default().add(more);
        if streams.len() >= STREAMS_MAX {
            *streams = hottest(std::mem::take(streams), STREAMS_MAX / 2).into_iter().collect();
        }
    }

    /// The sum of all streams in the last minute, and the `most` hottest.
    pub(crate) fn read(node: &NodeContext, most: usize) -> (Contention, Vec<HotStream>) {
        let mut minute = node.recorder.hot_streams.0.lock();
        let number = node.host.now().as_secs() / PART_SECONDS;
        let texts = &node.error_texts;
        minute.retain(|part| part.number + PARTS > number && !texts.has_erasure_after(part.since));
        let mut total = Contention::default();
        let mut streams = VecMap::<_, Contention>::new();
        for part in minute.iter() {
            total.add(&part.total);
            for (stream, contention) in &part.streams {
                streams.entry(stream.clone()).or_default().add(contention);
            }
        }
        drop(minute);
        (total, hottest(streams, most))
    }
}

/// A stream or a tag with its contention.
pub type HotStream = ((Contended, StreamName), Contention);

fn hottest(streams: VecMap<(Contended, StreamName), Contention>, most: usize) -> Vec<HotStream> {
    let mut streams = Vec::from_iter(streams);
    sort_by_key(&mut streams, |(_, contention)| std::cmp::Reverse(contention.heat()));
    streams.truncate(most);
    streams
}

impl<'a> StreamWait<'a> {
    /// A command begins to wait in the queue of `stream`.
    pub(crate) fn for_turn(
        node: &'a NodeContext,
        subject: Contended,
        stream: &'a StreamName,
    ) -> Self {
        let since_us = node.host.now().as_micros() as u64;
        Self { node, stream, since_us, subject, is_for_verdict: false }
    }

    /// A command begins to wait for the verdict on the previous one.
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
        let waits = [u64::from(!self.is_for_verdict), u64::from(self.is_for_verdict)];
        let more = Contention { conflicts: 0, waited, waits };
        HotStreams::add(self.node, self.subject, self.stream, &more);
    }
}
