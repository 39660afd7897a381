//! Reads and decodes the records below a prefix, such as all jobs, one page at a time.
//!
//! [`RecordScan`] is the iterator for the runtime's own code. [`Listing`] is a page of results for a program or an
//! operator.

use catga_engine::RecordHead;
use catga_journal::Journal;
use catga_vocabulary::{Fault, Offset, StreamName};
use prost::Message;
use serde::Serialize;

use super::pointer::{self, PointerValue};
use super::time::{Clock, Time};
use crate::base::race::yield_now;
use crate::command::stored::decode;

/// The number of records in the first read. It is small, since some scans need only one record.
const FIRST_PAGE: usize = 8;

/// The number of records in each later read.
const PAGE: usize = 256;

/// The most items of a [`Listing`].
pub(crate) const ITEMS_MAX: usize = 1000;

/// A page of jobs, sagas or leases, in the order of their names unless the method says otherwise.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[non_exhaustive]
pub struct Listing<T> {
    /// At most 1,000 items.
    pub items: Vec<T>,
    /// Where the next page begins, such as at a name; `None` on the last page.
    pub next: Option<String>,
}

/// Reads the records below a prefix, and lets other tasks run between pages.
pub(crate) struct RecordScan<'a> {
    journal: &'a dyn Journal,
    prefix: &'a str,
    /// The records of the current page that were not returned yet.
    page: std::vec::IntoIter<(StreamName, RecordHead)>,
    /// The key at which the next page begins; `None` once the last page is read.
    next_page: Option<String>,
    /// True until the first page is read.
    is_first: bool,
}

/// A decoded record.
pub(crate) struct ScannedRecord<T> {
    /// The key without the prefix.
    pub(crate) name: String,
    /// The offset of the effect that wrote the record last.
    pub(crate) offset: Offset,
    pub(crate) record: T,
}

/// A decoded [pointer](super::pointer).
pub(crate) struct ScannedPointer {
    pub(crate) key: StreamName,
    /// The time in its key, without the downtimes since it was set.
    pub(crate) due: Time,
    /// The command of its work item; empty if the pointer was stored without a value.
    pub(crate) command: String,
}

impl<'a> RecordScan<'a> {
    /// Starts a scan at the name `from`, which is a key without the prefix. With `""`, all records are read.
    pub(crate) fn new(journal: &'a dyn Journal, prefix: &'a str, from: &str) -> Self {
        let next_page = Some(format!("{prefix}{from}"));
        Self { journal, prefix, page: Vec::new().into_iter(), next_page, is_first: true }
    }

    /// Reads and decodes the next record. Returns `None` after the last one.
    pub(crate) async fn next<T: Message + Default>(
        &mut self,
    ) -> Result<Option<ScannedRecord<T>>, Fault> {
        let Some((key, head)) = self.next_head().await? else { return Ok(None) };
        let name = key.as_str()[self.prefix.len()..].to_owned();
        let offset = head.offset;
        Ok(Some(ScannedRecord { name, offset, record: decode(&key, &head.value)? }))
    }

    /// Reads the next pointer, in a scan of the pointers on `clock`. Returns `None` after the last one.
    pub(crate) async fn next_pointer(
        &mut self,
        clock: Clock,
    ) -> Result<Option<ScannedPointer>, Fault> {
        while let Some((key, head)) = self.next_head().await? {
            let Some(parsed) = pointer::parse(key.as_str()) else { continue };
            let value = PointerValue::read(&head.value);
            let mut due = Time::new(clock, parsed.due_ms);
            due.set_after = value.set_after;
            return Ok(Some(ScannedPointer { key, due, command: value.command }));
        }
        Ok(None)
    }

    /// The next record, not decoded.
    async fn next_head(&mut self) -> Result<Option<(StreamName, RecordHead)>, Fault> {
        // A loop, since a page may be empty without being the last.
        while self.page.as_slice().is_empty()
            && let Some(from) = &self.next_page
        {
            let limit = if self.is_first { FIRST_PAGE } else { PAGE };
            if self.is_first {
                self.is_first = false;
            } else {
                yield_now().await;
            }
            let page = self.journal.records(self.prefix, from, limit).await?;
            self.page = page.records.into_iter();
            self.next_page = page.next;
        }
        Ok(self.page.next())
    }

    /// Lists the first `limit` records for which `to_item(name, offset, record)` returns `Some`.
    ///
    /// `limit` is raised to 1 or lowered to [`ITEMS_MAX`] if it lies outside this range.
    pub(crate) async fn list<T: Message + Default, I>(
        mut self,
        limit: usize,
        to_item: impl Fn(&str, Offset, T) -> Option<I>,
    ) -> Result<Listing<I>, Fault> {
        let mut items = Vec::new();
        while let Some(ScannedRecord { name, offset, record }) = self.next().await? {
            let Some(item) = to_item(&name, offset, record) else { continue };
            // End a full page only after one more item is found. So `next` names a real item, and is `None` if none is
            // left.
            if items.len() == limit.clamp(1, ITEMS_MAX) {
                return Ok(Listing { items, next: Some(name) });
            }
            items.push(item);
        }
        Ok(Listing { items, next: None })
    }
}
