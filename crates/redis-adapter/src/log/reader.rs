use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use catga_tape::adapter::RecordReader;
use catga_tape::{ReadPace, StoreError, StoreFailure};
use futures_util::future::join;
use redis::cmd;
use tokio::time::timeout;

use super::connections::{Connections, script};
use super::error::{failed, lost_stream, not_a_journal};
use crate::session::Session;

/// How long one read waits for a record. Its answer shows that the connection and the stream still exist.
const BLOCK_MILLIS: u64 = 1000;

const PAGE_RECORDS_MAX: usize = 128;

const EXISTS: &str = "#!lua flags=allow-oom
    return redis.call('EXISTS', KEYS[1])";

/// The id of an entry, and the names and values of its fields.
type Entry = (String, Vec<Vec<u8>>);

/// Reads a tape page by page, on one connection of its own. It reads the next page only when the last one was taken.
pub(super) struct TapeReader {
    connections: Arc<Connections>,
    key: String,
    /// None before the first page, and while one is read.
    session: Option<Session>,
    /// The last place that was yielded.
    after: u64,
    page: VecDeque<Entry>,
    pace: ReadPace,
    /// True if the last page had records and reached the end of the tape.
    has_caught_up: bool,
}

impl TapeReader {
    pub(super) fn new(
        connections: Arc<Connections>,
        key: &str,
        pace: ReadPace,
        after: u64,
    ) -> Self {
        let key = key.to_owned();
        let page = VecDeque::new();
        Self { connections, key, session: None, after, page, pace, has_caught_up: false }
    }

    async fn read_page(&mut self) -> Result<(), StoreError> {
        let connections = self.connections.clone();
        let key = self.key.clone();
        let session = self.session.take();
        let mut read = cmd("XREAD");
        read.arg("COUNT").arg(PAGE_RECORDS_MAX).arg("BLOCK").arg(BLOCK_MILLIS);
        read.arg("STREAMS").arg(&key).arg(self.after);
        let pause = self.has_caught_up.then(|| (self.pace.clone(), self.after));
        let read = self.connections.spawn(async move {
            if let Some((pace, after)) = pause {
                let _ = timeout(ReadPace::PAUSE, pace.needed(after)).await;
            }
            let session = match session {
                Some(session) => session,
                None => connections.connect().await.map_err(StoreFailure::Rejected)?,
            };
            let location = &connections.server.location;
            let failed = |error| failed(&error, location, &connections.names);
            // The script runs after the read and fails on a replica, which proves that the page came from the primary.
            let (streams, exists) =
                join(session.query(&read), session.query(&script(EXISTS, &key))).await;
            let streams: Option<Vec<(String, Vec<Entry>)>> = streams.map_err(failed)?;
            let exists: bool = exists.map_err(failed)?;
            let page = streams.and_then(|mut streams| streams.pop()).unwrap_or_default().1;
            if !exists {
                return Err(StoreFailure::Rejected(lost_stream(location, &key)));
            }
            Ok((session, page))
        });
        let (session, page) = read.await?;
        self.has_caught_up = (1..PAGE_RECORDS_MAX).contains(&page.len());
        self.session = Some(session);
        self.page = page.into();
        Ok(())
    }
}

impl RecordReader for TapeReader {
    async fn next(&mut self) -> Result<(u64, Bytes), StoreError> {
        let (id, fields) = loop {
            match self.page.pop_front() {
                Some(entry) => break entry,
                None => self.read_page().await?,
            }
        };
        let Connections { server, names, .. } = &*self.connections;
        self.after += 1;
        if id != format!("{}-0", self.after) {
            let key = &self.key;
            let location = &server.location;
            let place = self.after;
            return Err(StoreError::Missing(format!(
                "the stream {key} at {location} has no place {place}: the next entry is {id}"
            )));
        }
        match <[_; 2]>::try_from(fields) {
            Ok([name, bytes]) if name == b"bytes" => Ok((self.after, bytes.into())),
            _ => Err(not_a_journal(&server.location, names)),
        }
    }
}
