use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use catga_host::Backoff;
use catga_tape::StoreError;
use catga_tape::adapter::{Announcements, RecordReader};
use tokio_postgres::types::Type;

use super::connections::Connections;

const PAGE_RECORDS_MAX: usize = 512;

/// A page ends with the record that reaches this size.
const PAGE_BYTES: usize = 4 << 20;

/// The wait doubles with each poll that finds nothing. Peers announce each record with their next heartbeat, so only a
/// node without peers waits for a poll. The limit is below the 2 s after which the watchdog takes a reader for stalled.
const POLL_BACKOFF: Backoff = Backoff::new(Announcements::POLL_INTERVAL, Duration::from_secs(1));

/// Reads a tape page by page. It reads the next page only when the last one was taken.
///
/// At the end it polls: `NOTIFY` would take a global lock in each commit, and does not work through a pooler.
pub(super) struct TapeReader {
    connections: Arc<Connections>,
    table: String,
    select: Arc<str>,
    announcements: Announcements,
    /// The last place that was yielded.
    after: u64,
    page: VecDeque<(u64, Bytes)>,
    /// True if the last page reached the end of the tape.
    is_at_end: bool,
    /// The number of empty pages since the last record.
    empty_pages: u32,
    /// The start time of the server and the OID of the table. A change reveals a restart, a failover or a restore,
    /// which may have lost records. A lost connection is no reliable sign, since a pooler hides it.
    origin: Option<String>,
}

impl TapeReader {
    pub(super) fn new(
        connections: Arc<Connections>,
        table: &str,
        announcements: Announcements,
        after: u64,
    ) -> Self {
        // One row without a place if there are no records.
        let select = format!(
            "select origin, place, bytes
             from concat(extract(epoch from pg_postmaster_start_time()), ' ', '{table}'::regclass::oid) as origin
             left join (
                 select place, bytes, sum(length(bytes)) over (order by place rows unbounded preceding) as total
                 from {table} where place > $1 order by place limit {PAGE_RECORDS_MAX}
             ) as page on total - length(bytes) < {PAGE_BYTES}
             order by place"
        );
        Self {
            connections,
            table: table.to_owned(),
            select: select.into(),
            announcements,
            after,
            page: VecDeque::new(),
            is_at_end: false,
            empty_pages: 0,
            origin: None,
        }
    }

    /// Waits for the announcement of a new record, or for the next poll.
    async fn wait(&mut self) {
        let interval = POLL_BACKOFF.longest(self.empty_pages);
        let announced = self.announcements.next_after(self.after);
        self.connections.server.thread.timeout(interval, announced).await;
    }

    async fn read_page(&mut self) -> Result<(), StoreError> {
        self.announcements.clear();
        let select = self.select.clone();
        let after = i64::try_from(self.after).unwrap_or(i64::MAX);
        let read = self.connections.run(move |client| {
            Box::pin(async move {
                let mut origin = String::new();
                let mut page = VecDeque::new();
                for row in client.query_typed(&select, &[(&after, Type::INT8)]).await? {
                    origin = row.try_get(0)?;
                    if let Some(place) = row.try_get::<_, Option<i64>>(1)? {
                        page.push_back((place as u64, Bytes::copy_from_slice(row.try_get(2)?)));
                    }
                }
                Ok((origin, page))
            })
        });
        let (origin, page) = read.await?;
        if *self.origin.get_or_insert_with(|| origin.clone()) != origin {
            let table = &self.table;
            let location = &self.connections.server.location;
            return Err(StoreError::Unavailable(format!(
                "PostgreSQL at {location} has restarted, or the table {table} was replaced"
            )));
        }
        let bytes: usize = page.iter().map(|(_, bytes)| bytes.len()).sum();
        self.is_at_end = page.len() < PAGE_RECORDS_MAX && bytes < PAGE_BYTES;
        self.empty_pages = if page.is_empty() { self.empty_pages.saturating_add(1) } else { 0 };
        self.page = page;
        Ok(())
    }
}

impl RecordReader for TapeReader {
    async fn next(&mut self) -> Result<(u64, Bytes), StoreError> {
        loop {
            match self.page.pop_front() {
                Some((place, bytes)) if place == self.after + 1 => {
                    self.after = place;
                    return Ok((place, bytes));
                }
                Some((place, _)) => {
                    let table = &self.table;
                    let location = &self.connections.server.location;
                    return Err(StoreError::Missing(format!(
                        "the table {table} at {location} has no place {}: the next one is {place}",
                        self.after + 1
                    )));
                }
                None if self.is_at_end => self.wait().await,
                None => {}
            }
            self.read_page().await?;
        }
    }
}
