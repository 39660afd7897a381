//! What waits to be forgotten: empty records with the keys `catga.agenda/forget/QUEUE/TIME/VERSION/STREAM`.

use std::time::Duration;

use bytes::Bytes;
use catga_core::{Fault, Offset, StreamName};
use catga_engine::RecordHead;

use crate::commit::{Committer, Writes};
use crate::race::yield_now;

/// The prefix of both queues.
pub(super) const QUEUES: &str = "catga.agenda/forget/";

/// The entries that are read at once.
const PAGE: usize = 256;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Queue {
    /// Streams of aggregates, by the journal time at which they are due.
    Streams,
    /// Sagas, by the journal time of their end. So the current `limits.ended_sagas` applies to all.
    Sagas,
}

/// A stream whose time has come.
#[derive(Debug)]
pub(super) struct Entry {
    pub(super) queue: Queue,
    pub(super) key: StreamName,
    pub(super) stream: StreamName,
    /// The version of the event that ends the stream or begins it again.
    pub(super) version: u64,
    /// The offset of that event, and of this entry.
    pub(super) offset: Offset,
    pub(super) due_ms: u64,
}

impl Queue {
    const ALL: [Self; 2] = [Self::Streams, Self::Sagas];

    fn prefix(self) -> &'static str {
        match self {
            Self::Streams => "catga.agenda/forget/streams/",
            Self::Sagas => "catga.agenda/forget/sagas/",
        }
    }

    /// Adds an entry to the effect with the event `version` of `stream`.
    pub(crate) fn push(self, time_ms: u64, stream: &StreamName, version: u64, writes: &mut Writes) {
        let key = format!("{}{time_ms:016x}/{version:x}/{stream}", self.prefix());
        writes.put(StreamName::from_stored(key), Bytes::new());
    }

    /// The time, the version and the stream of an entry; none for another key.
    pub(super) fn parse(self, key: &str) -> Option<(u64, u64, &str)> {
        let mut parts = key.strip_prefix(self.prefix())?.splitn(3, '/');
        let mut number = || u64::from_str_radix(parts.next()?, 16).ok();
        Some((number()?, number()?, parts.next()?))
    }

    fn entry(self, committer: &Committer, key: StreamName, head: &RecordHead) -> Option<Entry> {
        let (time_ms, version, stream) = self.parse(key.as_str())?;
        let kept_ms = match self {
            Self::Streams => 0,
            Self::Sagas => {
                u64::try_from(committer.limits.ended_sagas.as_millis()).unwrap_or(u64::MAX)
            }
        };
        let (stream, due_ms) = (StreamName::from_stored(stream), time_ms.saturating_add(kept_ms));
        Some(Entry { queue: self, key, stream, version, offset: head.offset, due_ms })
    }

    /// The time until the first entry of any queue is due; none if they are empty.
    pub(super) async fn next_due(committer: &Committer) -> Result<Option<Duration>, Fault> {
        let mut first_ms = None;
        for queue in Self::ALL {
            let first = DueEntries::until(committer, &[queue], u64::MAX, 1).next().await?;
            first_ms = first_ms.into_iter().chain(first.map(|entry| entry.due_ms)).min();
        }
        let now_ms = committer.journal_time_ms();
        Ok(first_ms.map(|ms| Duration::from_millis(ms.saturating_sub(now_ms))))
    }
}

/// Reads the entries that are due, and lets other tasks run between pages.
pub(super) struct DueEntries<'a> {
    committer: &'a Committer,
    until_ms: u64,
    limit: usize,
    /// The queues that have more pages, each with the key from which it goes on.
    queues: Vec<(Queue, String)>,
    page: std::vec::IntoIter<Entry>,
}

impl<'a> DueEntries<'a> {
    pub(super) fn new(committer: &'a Committer, until_ms: u64) -> Self {
        Self::until(committer, &Queue::ALL, until_ms, PAGE)
    }

    fn until(committer: &'a Committer, queues: &[Queue], until_ms: u64, limit: usize) -> Self {
        let queues = queues.iter().map(|queue| (*queue, queue.prefix().to_owned())).collect();
        Self { committer, until_ms, limit, queues, page: Vec::new().into_iter() }
    }

    pub(super) async fn next(&mut self) -> Result<Option<Entry>, Fault> {
        loop {
            if let Some(entry) = self.page.next() {
                return Ok(Some(entry));
            }
            let Some((queue, from)) = self.queues.pop() else { return Ok(None) };
            let page = self.committer.journal.records(queue.prefix(), &from, self.limit).await?;
            let records = page.records.into_iter();
            let mut entries: Vec<_> =
                records.filter_map(|(key, head)| queue.entry(self.committer, key, &head)).collect();
            let due = entries.partition_point(|entry| entry.due_ms <= self.until_ms);
            if let Some(next) = page.next.filter(|_| due == entries.len()) {
                self.queues.push((queue, next));
                yield_now().await;
            }
            entries.truncate(due);
            self.page = entries.into_iter();
        }
    }
}
