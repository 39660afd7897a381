//! Reads the due entries of the two [retention queues](RetentionQueue), one page at a time.
//!
//! An entry is a record in the journal that names a stream with events to forget. It is *due* once the retention period
//! of these events is over. The keys of a queue sort by due time, so a read begins at the front of the queue and stops
//! at the first entry that is not due.

use std::sync::Arc;
use std::time::Duration;

use catga_engine::RecordHead;
use catga_journal::{Journal, RecordWatch};
use catga_vocabulary::{Fault, Offset, StreamName};

use crate::base::context::NodeContext;
use crate::base::race::yield_now;
use crate::command::Commands;
use crate::command::streams::retention_queue::{EntryKey, RetentionQueue};

/// The number of entries in one read.
const PAGE: usize = 256;

/// An entry of a queue: a stream with events to forget.
#[derive(Debug)]
pub(super) struct RetentionEntry {
    pub(super) queue: RetentionQueue,
    /// The key of the entry's record.
    pub(super) key: StreamName,
    pub(super) stream: StreamName,
    /// The stream version of the event that ends the stream or begins it again. The events to forget come before it.
    pub(super) version: u64,
    /// The offset of the effect that has recorded both that event and this entry.
    pub(super) offset: Offset,
    /// The journal time from which the events may be forgotten.
    pub(super) due_ms: u64,
}

impl RetentionEntry {
    /// Returns the entry that the record `key` stands for; `None` if `key` is not a valid key of `queue`.
    fn parse(
        queue: RetentionQueue,
        node: &NodeContext,
        key: StreamName,
        head: &RecordHead,
    ) -> Option<Self> {
        let EntryKey { time_ms, version, stream } = queue.parse(key.as_str())?;
        let delay_ms = match queue {
            // The time in the key is already the due time.
            RetentionQueue::Streams => 0,
            // The time in the key is when the saga ended, so the retention period must be added.
            RetentionQueue::Sagas => {
                u64::try_from(node.limits.ended_sagas.as_millis()).unwrap_or(u64::MAX)
            }
        };
        let stream = StreamName::from_stored(stream);
        let due_ms = time_ms.saturating_add(delay_ms);
        Some(Self { queue, key, stream, version, offset: head.offset, due_ms })
    }
}

/// The reader of both queues.
///
/// It remembers the first key of each queue, and begins its reads there. Starting from the queue's key prefix would be
/// slow, since each read would have to scan past all deleted entries.
pub(super) struct RetentionQueues {
    fronts: [QueueFront; 2],
}

/// Where one queue begins.
struct QueueFront {
    queue: RetentionQueue,
    /// Reports the lowest key that was written since the last read. A new entry may be due before all others.
    watch: Arc<RecordWatch>,
    /// The key of the first entry at the last read; `None` if the queue was empty then. Before the first read, this is
    /// the queue's key prefix.
    key: Option<String>,
}

impl RetentionQueues {
    pub(super) fn new(journal: &dyn Journal) -> Self {
        let fronts = RetentionQueue::ALL.map(|queue| QueueFront {
            queue,
            watch: journal.watch_records(queue.prefix()),
            key: Some(queue.prefix().to_owned()),
        });
        Self { fronts }
    }

    /// Finds the first entry of each queue, and returns the time until the earlier one is due. Returns zero if an entry
    /// is due already, and `None` if both queues are empty.
    pub(super) async fn time_until_due(
        &mut self,
        commands: &Commands,
    ) -> Result<Option<Duration>, Fault> {
        let mut earliest_ms: Option<u64> = None;
        for front in &mut self.fronts {
            let lower_bounds = [front.key.clone(), front.watch.take_lowest()];
            // If both bounds are `None`, skip the queue: it was empty, and no entry has been added since.
            let Some(from) = lower_bounds.into_iter().flatten().min() else { continue };

            // Pass `u64::MAX` as the time, to get the first entry even if it is not due yet.
            let cursor = QueueCursor { queue: front.queue, from };
            let mut entries = DueEntries::new(&commands.node, vec![cursor], u64::MAX);
            let first = entries.next().await?;
            front.key = first.as_ref().map(|entry| entry.key.to_string());
            if let Some(RetentionEntry { due_ms, .. }) = first {
                earliest_ms = Some(earliest_ms.unwrap_or(due_ms).min(due_ms));
            }
        }

        let now_ms = commands.balancer.journal_time_ms();
        Ok(earliest_ms.map(|due_ms| Duration::from_millis(due_ms.saturating_sub(now_ms))))
    }

    /// Returns the entries that are due at the journal time `at_ms`. The read begins at the keys that the last call of
    /// [`time_until_due`](Self::time_until_due) has found.
    pub(super) fn due<'a>(&self, node: &'a NodeContext, at_ms: u64) -> DueEntries<'a> {
        let cursors = self.fronts.iter().filter_map(|front| {
            let from = front.key.clone()?;
            Some(QueueCursor { queue: front.queue, from })
        });
        DueEntries::new(node, cursors.collect(), at_ms)
    }
}

/// An asynchronous iterator over due entries. It reads one queue after the other, and lets other tasks run between two
/// pages of a queue.
pub(super) struct DueEntries<'a> {
    node: &'a NodeContext,
    /// The journal time by which an entry must be due.
    at_ms: u64,
    /// A cursor for each queue that may have more due entries.
    cursors: Vec<QueueCursor>,
    /// The rest of the page that was read last.
    page: std::vec::IntoIter<RetentionEntry>,
}

/// Where the next page of a queue begins.
struct QueueCursor {
    queue: RetentionQueue,
    /// The lowest key that the page may have.
    from: String,
}

impl<'a> DueEntries<'a> {
    fn new(node: &'a NodeContext, cursors: Vec<QueueCursor>, at_ms: u64) -> Self {
        Self { node, at_ms, cursors, page: Vec::new().into_iter() }
    }

    /// Returns the next due entry; `None` once no queue has another one.
    pub(super) async fn next(&mut self) -> Result<Option<RetentionEntry>, Fault> {
        loop {
            if let Some(entry) = self.page.next() {
                return Ok(Some(entry));
            }
            let Some(QueueCursor { queue, from }) = self.cursors.pop() else { return Ok(None) };

            let page = self.node.journal.records(queue.prefix(), &from, PAGE).await?;
            let records = page.records.into_iter();
            let mut entries: Vec<_> = records
                .filter_map(|(key, head)| RetentionEntry::parse(queue, self.node, key, &head))
                .collect();
            let due_count = entries.partition_point(|entry| entry.due_ms <= self.at_ms);

            // The entries are sorted by time, so the next page can have due entries only if this whole page is due.
            if due_count == entries.len()
                && let Some(next_key) = page.next
            {
                self.cursors.push(QueueCursor { queue, from: next_key });
                yield_now().await;
            }
            entries.truncate(due_count);
            self.page = entries.into_iter();
        }
    }
}
