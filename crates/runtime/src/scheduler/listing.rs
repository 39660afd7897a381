use catga_core::{Fault, Offset, StreamName};
use catga_engine::RecordHead;
use catga_journal::Journal;
use prost::Message;
use serde::Serialize;

use crate::base::race::yield_now;
use crate::command::stored::decode;

/// The number of records in the first read, since some scans need only one, and in each later read.
const FIRST_PAGE: usize = 8;
const PAGE: usize = 256;

/// The most items of a [`Listing`].
const ITEMS_MAX: usize = 1000;

/// A page of sends, sagas or leases, in the order of their names.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[non_exhaustive]
pub struct Listing<T> {
    /// At most 1,000 items.
    pub items: Vec<T>,
    /// Where the next page begins; none after the last page.
    pub next: Option<String>,
}

/// Reads the records below a prefix, and lets other tasks run between pages.
pub(crate) struct RecordScan<'a> {
    journal: &'a dyn Journal,
    prefix: &'a str,
    page: std::vec::IntoIter<(StreamName, RecordHead)>,
    next: Option<String>,
    is_first: bool,
}

/// A decoded record.
pub(crate) struct ScannedRecord<T> {
    /// The key without the prefix.
    pub(crate) name: String,
    pub(crate) offset: Offset,
    pub(crate) record: T,
}

impl<'a> RecordScan<'a> {
    /// Starts a scan at the name `from`.
    pub(crate) fn new(journal: &'a dyn Journal, prefix: &'a str, from: &str) -> Self {
        let next = Some(format!("{prefix}{from}"));
        Self { journal, prefix, page: Vec::new().into_iter(), next, is_first: true }
    }

    pub(crate) async fn next<T: Message + Default>(
        &mut self,
    ) -> Result<Option<ScannedRecord<T>>, Fault> {
        let Some((key, head)) = self.next_head().await? else { return Ok(None) };
        let name = key.as_str()[self.prefix.len()..].to_owned();
        let offset = head.offset;
        Ok(Some(ScannedRecord { name, offset, record: decode(&key, &head.value)? }))
    }

    async fn next_head(&mut self) -> Result<Option<(StreamName, RecordHead)>, Fault> {
        while self.page.as_slice().is_empty()
            && let Some(from) = &self.next
        {
            let limit = if self.is_first { FIRST_PAGE } else { PAGE };
            if !std::mem::take(&mut self.is_first) {
                yield_now().await;
            }
            let page = self.journal.records(self.prefix, from, limit).await?;
            (self.page, self.next) = (page.records.into_iter(), page.next);
        }
        Ok(self.page.next())
    }

    /// Lists the first `limit` records for which `item` returns `Some`.
    pub(crate) async fn list<T: Message + Default, I>(
        mut self,
        limit: usize,
        item: impl Fn(&str, Offset, T) -> Option<I>,
    ) -> Result<Listing<I>, Fault> {
        let mut items = Vec::new();
        while let Some(ScannedRecord { name, offset, record }) = self.next().await? {
            let Some(item) = item(&name, offset, record) else { continue };
            if items.len() == limit.clamp(1, ITEMS_MAX) {
                return Ok(Listing { items, next: Some(name) });
            }
            items.push(item);
        }
        Ok(Listing { items, next: None })
    }
}
