//! Reads one page of the events that an [`Events`] selects.
//!
//! For each part of the history, the journal keeps a *summary* of the event names, tags, correlation ids and times in
//! it. The read uses these to skip the parts that cannot have a matching event. It scans the other parts, and tests
//! each event against the selection and the reader's tenant. The page ends when it is full, when no events are left, or
//! after a second.

use std::time::Duration;

use catga_journal::{EventScan, PAGE_BYTES, Search};
use catga_vocabulary::{Fault, FaultCode, Offset, RecordedEvent};

use super::{EventPage, Events};
use crate::HistoryCursor;
use crate::command::releases::catalog::add_tags_to_recorded;

/// The maximum number of events in a page.
const PAGE_EVENTS: usize = 1000;

/// The maximum time spent filling a page when few events match.
const FILL_WAIT: Duration = Duration::from_secs(1);

/// The offsets `(after, upto]` of the effects that may have matching events.
#[derive(Clone, Copy)]
struct OffsetRange {
    after: Offset,
    upto: Offset,
}

impl OffsetRange {
    /// True if `scan` has no effect of this range left to read.
    fn is_passed_by(self, scan: &EventScan) -> bool {
        if scan.is_back { scan.at <= self.after.next() } else { scan.at >= self.upto }
    }
}

impl Events {
    /// Implements [`Events::page`].
    pub(super) async fn read_page(&self, limit: usize) -> Result<EventPage, Fault> {
        let mut page = self.fill_page(limit).await?;
        self.node.commands().releases.catalog.mark_unread(&mut page.events).await?;
        Ok(page)
    }

    async fn fill_page(&self, limit: usize) -> Result<EventPage, Fault> {
        let node = self.context();
        let tenants = &self.node.commands().streams.tenants;
        if self.selection.stream.is_none() {
            tenants.admit_listing(&self.scope)?;
        }
        let limit = limit.clamp(1, PAGE_EVENTS);
        if self.link.is_guarding() {
            self.link.scope(Box::pin(self.guard())).await?;
        }

        let range = self.current_range().await?;
        let started_at = node.host.now();
        let mut untagged = Vec::new();
        if !self.selection.tags.is_empty() {
            let catalog = &self.node.commands().releases.catalog;
            untagged =
                Box::pin(catalog.untagged_types(&self.selection.tags, self.selection.shapes()))
                    .await?;
        }

        let mut scan = self.begin_scan(range);
        let mut next = self.start_cursor().unwrap_or_else(|| node.position(scan.at).into());
        let mut search = self.selection.search();
        if !untagged.is_empty() {
            // The summaries have only the tags that were recorded.
            search.tags.clear();
        }
        // A read of one stream starts without summaries, since the journal links each stream's events and can jump
        // between them. Summaries help such a read only to skip the old part of a long stream. So it uses them only if
        // `since` is set, and only from the second iteration of the loop.
        let mut uses_summaries = self.selection.stream.is_none();
        let mut scan_limit = limit;
        let mut events = Vec::<RecordedEvent>::new();
        let mut bytes = 0;
        while !range.is_passed_by(&scan) {
            let has_skipped = uses_summaries && self.skip(&mut scan, &search, range);
            let mut scanned = if has_skipped {
                Vec::new()
            } else {
                node.journal.scan(&mut scan, scan_limit).await?
            };
            for event in &mut scanned {
                add_tags_to_recorded(&untagged, event);
            }
            uses_summaries |= search.since.is_some();
            next = next.moved_to(&scan);

            for event in scanned.into_iter().filter(|event| self.selects(event, self.after)) {
                match tenants.admit_event(&event.meta, &self.scope).await {
                    Ok(()) => {}
                    // The event belongs to another tenant. A read across streams skips it, while a read of that one
                    // stream fails.
                    Err(fault) if fault.code() == FaultCode::Denied && scan.stream.is_none() => {
                        tenants.check_owned(&event.meta).await?;
                        continue;
                    }
                    Err(fault) => return Err(fault),
                }
                let bytes_with_event = bytes + event.payload.len();
                if let Some(last) = events.last()
                    && (events.len() >= limit || bytes_with_event > PAGE_BYTES)
                {
                    // The event does not fit. The scan is already past it, so take the cursor from the last event in
                    // the page instead.
                    return Ok(EventPage { next: last.into(), events, has_more: true });
                }
                bytes = bytes_with_event;
                events.push(event);
            }

            let is_full = events.len() >= limit || bytes >= PAGE_BYTES;
            if is_full || node.host.now().saturating_sub(started_at) >= FILL_WAIT {
                break;
            }
            // The page is not full yet, so few events match. Double the read size, since larger reads scan faster.
            scan_limit = (2 * scan_limit).min(PAGE_EVENTS);
            tokio::task::yield_now().await;
        }
        Ok(EventPage { events, next, has_more: !range.is_passed_by(&scan) })
    }

    /// The [range](Self::range) of the page, once this node has caught up as far as the read needs.
    async fn current_range(&self) -> Result<OffsetRange, Fault> {
        let node = self.context();
        let mut range = self.range()?;
        if self.is_back && self.before.is_some_and(|before| before.offset_upto() > range.upto) {
            // The cursor may come from a node that is ahead of this one. Catch up first, because a backward read never
            // returns to the events that this node lacks now.
            Box::pin(node.confirmed_head(node.limits.deadline)).await?;
            range = self.range()?;
        } else if !self.is_local
            && self.before.is_none_or(|before| before.offset_upto() > range.upto)
        {
            node.before_read().await?;
            range = self.range()?;
        }
        Ok(range)
    }

    /// Checks the cursors, and returns the effects between them that this node has applied.
    fn range(&self) -> Result<OffsetRange, Fault> {
        self.check_places()?;
        let after = self.after.map_or(Offset::ZERO, HistoryCursor::offset_after);
        let applied = self.context().journal.applied().get();
        let upto = self.before.map_or(applied, |before| before.offset_upto().min(applied));
        Ok(OffsetRange { after, upto: upto.max(after) })
    }

    /// The cursor at which the read begins, in its direction. `None` if it begins at an end of the history.
    fn start_cursor(&self) -> Option<HistoryCursor> {
        if self.is_back { self.before } else { self.after }
    }

    /// Creates a scan that begins at the first event of the read, which may be in the middle of an effect.
    fn begin_scan(&self, range: OffsetRange) -> EventScan {
        let mut scan = EventScan::default();
        scan.stream = self.selection.stream.clone();
        scan.filter = self.selection.filter();
        scan.is_back = self.is_back;
        scan.at = if self.is_back { range.upto.next() } else { range.after };
        scan.index = self.start_cursor().and_then(|cursor| cursor.index_for(&scan));
        scan
    }

    /// Moves `scan` past the effects that cannot match `search` according to the journal's summaries, but not beyond
    /// `range`. Returns false if there is nothing to skip.
    fn skip(&self, scan: &mut EventScan, search: &Search, range: OffsetRange) -> bool {
        let journal = &*self.context().journal;
        let target = if self.is_back {
            journal.skip_before(scan.at, search).max(range.after.next())
        } else {
            journal.skip_after(scan.at, search).min(range.upto)
        };
        if target == scan.at {
            return false;
        }
        scan.at = target;
        scan.index = None;
        true
    }
}
