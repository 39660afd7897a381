//! Reads the entries of the [retention queues](RetentionQueue) that are due.

use std::sync::Arc;
use std::time::Duration;

use catga_core::{Fault, Offset, StreamName};
use catga_engine::RecordHead;
use catga_journal::{Journal, RecordWatch};

use crate::base::race::yield_now;
use crate::command::Commands;
use crate::command::streams::retention_queue::RetentionQueue;

/// The number of entries in one read.
const PAGE: usize = 256;

/// A queue entry: a stream with events to forget.
#[derive(Debug)]
pub(super) struct RetentionEntry {
    pub(super) queue: RetentionQueue,
    pub(super) key: StreamName,
    pub(super) stream: StreamName,
    /// The version of the event that ends or restarts the stream.
    pub(super) version: u64,
    /// The offset of that event, and of this entry.
    pub(super) offset: Offset,
    pub(super) due_ms: u64,
}

impl RetentionEntry {
    fn of(
        queue: RetentionQueue,
        commands: &Commands,
        key: StreamName,
        head: &RecordHead,
    ) -> Option<Self> {
        let (time_ms, version, stream) = queue.parse(key.as_str())?;
        let kept_ms = match queue {
            RetentionQueue::Streams => 0,
            RetentionQueue::Sagas => {
                u64::try_from(commands.node.limits.ended_sagas.as_millis()).unwrap_or(u64::MAX)
            }
        };
        let stream = StreamName::from_stored(stream);
        let due_ms = time_ms.saturating_add(kept_ms);
        Some(Self { queue, key, stream, version, offset: head.offset, due_ms })
    }
}

/// Remembers the first key of each queue, since a read from its prefix would scan all deleted entries.
pub(super) struct RetentionQueues([Front; 2]);

struct Front {
    queue: RetentionQueue,
    watch: Arc<RecordWatch>,
    /// No entry has a lower key, except those that `watch` reports. None if the queue is empty.
    key: Option<String>,
}

impl RetentionQueues {
    pub(super) fn new(journal: &dyn Journal) -> Self {
        Self(RetentionQueue::ALL.map(|queue| Front {
            queue,
            watch: journal.watch_records(queue.prefix()),
            key: Some(queue.prefix().to_owned()),
        }))
    }

    /// The time until the first entry of any queue is due; none if they are empty.
    pub(super) async fn next_due(
        &mut self,
        commands: &Commands,
    ) -> Result<Option<Duration>, Fault> {
        let mut first_ms: Option<u64> = None;
        for front in &mut self.0 {
            let from = front.key.clone().into_iter().chain(front.watch.take_lowest()).min();
            let Some(from) = from else { continue };
            let mut entries = DueEntries::new(commands, vec![(front.queue, from)], u64::MAX);
            let first = entries.next().await?;
            front.key = first.as_ref().map(|entry| entry.key.to_string());
            first_ms = first_ms.into_iter().chain(first.map(|entry| entry.due_ms)).min();
        }
        let now_ms = commands.balancer.journal_time_ms();
        Ok(first_ms.map(|ms| Duration::from_millis(ms.saturating_sub(now_ms))))
    }

    /// The entries that are due at `until_ms`, starting at the keys that [`next_due`](Self::next_due) has found.
    pub(super) fn due<'a>(&self, commands: &'a Commands, until_ms: u64) -> DueEntries<'a> {
        let fronts = self.0.iter().filter_map(|front| Some((front.queue, front.key.clone()?)));
        DueEntries::new(commands, fronts.collect(), until_ms)
    }
}

/// Reads the entries that are due, and lets other tasks run between pages.
pub(super) struct DueEntries<'a> {
    commands: &'a Commands,
    until_ms: u64,
    /// The queues that have more pages, each with its next key.
    queues: Vec<(RetentionQueue, String)>,
    page: std::vec::IntoIter<RetentionEntry>,
}

impl<'a> DueEntries<'a> {
    fn new(commands: &'a Commands, queues: Vec<(RetentionQueue, String)>, until_ms: u64) -> Self {
        Self { commands, until_ms, queues, page: Vec::new().into_iter() }
    }

    pub(super) async fn next(&mut self) -> Result<Option<RetentionEntry>, Fault> {
        loop {
            if let Some(entry) = self.page.next() {
                return Ok(Some(entry));
            }
            let Some((queue, from)) = self.queues.pop() else { return Ok(None) };
            let page = self.commands.node.journal.records(queue.prefix(), &from, PAGE).await?;
            let records = page.records.into_iter();
            let mut entries: Vec<_> = records
                .filter_map(|(key, head)| RetentionEntry::of(queue, self.commands, key, &head))
                .collect();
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
