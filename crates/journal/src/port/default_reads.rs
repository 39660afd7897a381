//! Default implementations of the page reads of a [`Journal`].

use catga_host::BoxFuture;
use catga_vocabulary::{Fault, Offset, RecordedEvent, StreamName};

use crate::{EventScan, Filter, Journal, PAGE_BYTES, Page};

/// The number of offsets that a backward page reads forward and then reverses.
const BLOCK: u64 = 512;

pub(super) fn page_before<'a, J: Journal + ?Sized>(
    journal: &'a J,
    before: Offset,
    filter: &'a Filter,
    limit: usize,
) -> BoxFuture<'a, Result<Page, Fault>> {
    Box::pin(async move {
        let last = Offset(before.0.saturating_sub(1)).min(journal.applied().get());
        let first = Offset(last.0.saturating_sub(BLOCK));
        let mut events = Vec::new();
        let mut upto = first;
        while upto < last {
            let page = journal.page(upto, filter, limit).await?;
            events.extend(page.events);
            upto = page.upto;
        }
        events.retain(|event| event.meta.position.offset <= last);
        Ok(page(events.into_iter().rev(), limit, first.next()))
    })
}

pub(super) fn stream_page<'a, J: Journal + ?Sized>(
    journal: &'a J,
    stream: &'a StreamName,
    after: Offset,
    limit: usize,
) -> BoxFuture<'a, Result<Page, Fault>> {
    Box::pin(async move {
        let end = journal.applied().get().max(after);
        let events = journal.stream(stream).await?.events.into_iter();
        let is_wanted = |event: &RecordedEvent| {
            let offset = event.meta.position.offset;
            offset > after && offset <= end
        };
        Ok(page(events.filter(is_wanted), limit, end))
    })
}

pub(super) fn stream_page_before<'a, J: Journal + ?Sized>(
    journal: &'a J,
    stream: &'a StreamName,
    before: Offset,
    limit: usize,
) -> BoxFuture<'a, Result<Page, Fault>> {
    Box::pin(async move {
        let events = journal.stream(stream).await?.events.into_iter().rev();
        let events = events.filter(|event| event.meta.position.offset < before);
        Ok(page(events, limit, Offset(1)))
    })
}

pub(crate) fn scan<'a, J: Journal + ?Sized>(
    journal: &'a J,
    scan: &'a mut EventScan,
    limit: usize,
) -> BoxFuture<'a, Result<Vec<RecordedEvent>, Fault>> {
    Box::pin(async move {
        let page = match (&scan.stream, scan.is_back) {
            (Some(stream), true) => journal.stream_page_before(stream, scan.at, limit).await?,
            (Some(stream), false) => journal.stream_page(stream, scan.at, limit).await?,
            (None, true) => journal.page_before(scan.at, &scan.filter, limit).await?,
            (None, false) => journal.page(scan.at, &scan.filter, limit).await?,
        };
        Ok(scan.pass(page, None))
    })
}

/// Takes whole effects until they fill a page. If all events fit, the page ends at `end`.
fn page(events: impl Iterator<Item = RecordedEvent>, limit: usize, end: Offset) -> Page {
    let mut page = Page { events: Vec::new(), upto: end };
    let mut bytes = 0;
    for event in events {
        let offset = event.meta.position.offset;
        let is_full = page.events.len() >= limit || bytes >= PAGE_BYTES;
        match page.events.last() {
            Some(last) if is_full && last.meta.position.offset != offset => {
                page.upto = last.meta.position.offset;
                break;
            }
            _ => {}
        }
        bytes += event.payload.len();
        page.events.push(event);
    }
    page
}
