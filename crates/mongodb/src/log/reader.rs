use std::collections::VecDeque;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;
use catga_tape::StoreError;
use catga_tape::adapter::{Announcements, RecordReader};

use super::collection::{Collection, Span};

const PAGE_BATCHES_MAX: usize = 256;

/// The server ends a page before the batch that would exceed 16 MiB. A smaller page than this has reached the end.
const FULL_PAGE_BYTES: usize = 8 << 20;

/// A page that arrives within this time may be twice as large.
const QUICK: Duration = Duration::from_secs(1);

/// How often the number of batches in a page is halved. On a slow link, a full page would never arrive in time.
#[derive(Default)]
pub(super) struct PageSize(AtomicU32);

impl PageSize {
    fn batches(&self) -> usize {
        PAGE_BATCHES_MAX >> self.0.load(Ordering::Relaxed)
    }

    fn note(&self, has_arrived: bool, took: Duration) {
        let halved = self.0.load(Ordering::Relaxed);
        let halved = match (has_arrived, took < QUICK) {
            (true, true) => halved.saturating_sub(1),
            (false, false) => (halved + 2).min(PAGE_BATCHES_MAX.ilog2()),
            _ => halved,
        };
        self.0.store(halved, Ordering::Relaxed);
    }
}

/// Reads a tape page by page. It reads the next page only when the last one was taken.
///
/// At the end it polls: a change stream would read the oplog of the whole server, once for each node.
pub(super) struct TapeReader {
    collection: Collection,
    announcements: Announcements,
    /// The last place that was yielded.
    after: u64,
    page: VecDeque<Bytes>,
    /// The batch before the next page, if it is known.
    previous: Option<Span>,
    /// True if the last page reached the end of the tape.
    is_at_end: bool,
    /// The epoch of the first page. The driver hides a lost connection, and the next primary may lack records.
    epoch: Option<u64>,
}

impl TapeReader {
    pub(super) fn new(collection: Collection, announcements: Announcements, after: u64) -> Self {
        let page = VecDeque::new();
        Self {
            collection,
            announcements,
            after,
            page,
            previous: None,
            is_at_end: false,
            epoch: None,
        }
    }

    /// Waits for the announcement of a new record, or for the next poll.
    async fn wait(&mut self) {
        let announced = self.announcements.next_after(self.after);
        let thread = &self.collection.connections.server.thread;
        thread.timeout(Announcements::POLL_INTERVAL, announced).await;
    }

    async fn read_page(&mut self) -> Result<(), StoreError> {
        self.announcements.clear();
        let collection = &self.collection;
        let wanted = self.after.saturating_add(1);
        let mut next = match self.previous {
            Some(previous) => previous.last + 1,
            None => collection.last_up_to(wanted).await?.map_or(1, |batch| batch.first),
        };
        let page_size = &collection.connections.page_size;
        let most = page_size.batches();
        let began = Instant::now();
        let batches = collection.batches(next, most).await;
        page_size.note(batches.is_ok(), began.elapsed());
        let batches = batches?;
        let floor = collection.floor(self.previous).await?;
        let server = &collection.connections.server;
        let epoch = server.topology.epoch();
        if *self.epoch.get_or_insert(epoch) != epoch {
            return Err(StoreError::Unavailable(format!(
                "the primary of MongoDB at {} has changed or restarted",
                server.location
            )));
        }
        if wanted < floor.place || next < floor.batch {
            return Err(StoreError::Missing(format!(
                "{collection} has no place {wanted}: it was cut below {}",
                floor.place
            )));
        }
        let bytes: usize = batches.iter().flat_map(|(_, records)| records).map(Bytes::len).sum();
        self.is_at_end = batches.len() < most && bytes < FULL_PAGE_BYTES;
        for (span, records) in batches {
            if span.first != next {
                // The records before it are yielded first. The next page then begins here.
                self.is_at_end = false;
                if !self.page.is_empty() {
                    break;
                }
                return Err(StoreError::Missing(format!(
                    "{collection} has no document for the place {next}: the next one begins at {}",
                    span.first
                )));
            }
            let places = span.first..=span.last;
            self.page.extend(
                places.zip(records).filter(|placed| placed.0 >= wanted).map(|placed| placed.1),
            );
            self.previous = Some(span);
            next = span.last + 1;
        }
        Ok(())
    }
}

impl RecordReader for TapeReader {
    async fn next(&mut self) -> Result<(u64, Bytes), StoreError> {
        loop {
            match self.page.pop_front() {
                Some(bytes) => {
                    self.after += 1;
                    return Ok((self.after, bytes));
                }
                None if self.is_at_end => self.wait().await,
                None => {}
            }
            self.read_page().await?;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pages_shrink_after_timeouts_and_grow_again() {
        let size = PageSize::default();
        let after = |has_arrived, seconds| {
            size.note(has_arrived, Duration::from_secs(seconds));
            size.batches()
        };
        assert_eq!([5; 5].map(|seconds| after(false, seconds)), [64, 16, 4, 1, 1]);
        assert_eq!([after(true, 3), after(false, 0), after(true, 0)], [1, 1, 2]);
    }
}
