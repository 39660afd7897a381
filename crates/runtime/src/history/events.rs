//! [`Events`], with which a program selects recorded events and reads them, in pages or live.
//!
//! For example, `node.events().of::<OrderPlaced>().page(100)` returns the first 100 such events that the journal still
//! has, and a cursor from which the next page resumes. A read records nothing, and the node keeps no state between two
//! pages.
//!
//! For each part of the history, the journal keeps a *summary* of the event names, tags, correlation ids and times in
//! it. A read uses these to skip the parts that cannot have a matching event. It scans the other parts, and tests each
//! event against the selection and the reader's tenant. A page ends when it is full, when no events are left, or after
//! a second.
//!
//! - [`selection`]: the filters of a read, such as a stream, a tag or a time.
//! - [`gaps`]: fails a page that lacks forgotten events.
//! - [`live`]: reads page after page, and then waits for new events.
//! - [`past_state`]: folds the events of one stream into the state that its aggregate had at some point.

#[cfg(test)]
mod fuzz;
mod gaps;
mod live;
mod past_state;
mod selection;

use std::sync::Arc;
use std::time::Duration;

use catga_host::BoxFuture;
use catga_journal::{EventScan, PAGE_BYTES, Search};
use catga_vocabulary::{
    Condition, Context, Event, Fault, FaultCode, Offset, RecordedEvent, Stream, StreamKey,
    StreamName, Tag, Timestamp, TxLink,
};

use self::gaps::GapCheck;
pub use self::live::LiveEvents;
pub use self::past_state::{At, PastState, StateError, StateHistory};
pub(crate) use self::past_state::{fold_one, fold_upto};
use self::selection::{EventKind, Selection};
use crate::HistoryCursor;
use crate::base::context::{NodeContext, check_incarnation};
use crate::base::tenant_rules::TenantScope;
use crate::command::Running;
use crate::command::read_models::{note_condition, note_stream};
use crate::command::releases::catalog::add_tags_to_recorded;

/// The maximum number of events in a page.
const PAGE_EVENTS: usize = 1000;

/// The maximum time spent filling a page when few events match.
const FILL_WAIT: Duration = Duration::from_secs(1);

/// The name under which the dashboard shows the commands that wait for such a read.
const VIEW: &str = "history";

/// A selection of recorded events, and the methods that read them. [`Node::events`](crate::Node::events) selects all
/// events, and most other methods narrow the selection.
///
/// A selection holds no resources, but keeps the node running, as a clone of the node does.
#[derive(Clone)]
#[must_use = "nothing is read before `page` or `live`"]
pub struct Events {
    node: Arc<dyn Running>,
    selection: Selection,
    /// Some if the key of the selected stream has the wrong type. Each read fails with it.
    wrong_key: Option<Fault>,
    /// Only events after this cursor are read. Resuming a forward read moves it.
    after: Option<HistoryCursor>,
    /// Only events before this cursor are read. Resuming a backward read moves it.
    before: Option<HistoryCursor>,
    /// True if the newest events are read first.
    is_back: bool,
    /// By default the tenant of the call that has created the selection.
    scope: TenantScope,
    /// True if the tags are those of an operator, to which the rule of shards does not apply.
    has_operators_tags: bool,
    /// True if a read adds no condition to a transaction.
    is_unguarded: bool,
    /// True if a page does not wait for the acknowledged events.
    is_local: bool,
    /// True if a page may pass over forgotten events.
    is_read_incomplete: bool,
    link: TxLink,
}

/// A page of events, with the cursor of the next page.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct EventPage {
    /// The events, oldest first unless they are read [backwards](Events::backwards).
    pub events: Vec<RecordedEvent>,
    /// The cursor of the next page, for [`Events::resume`]. Resuming from the last page's cursor later returns the
    /// events that have been recorded since.
    pub next: HistoryCursor,
    /// False if no more events are available now. If few events match, it may be true for a short or empty page.
    pub has_more: bool,
}

/// The offsets `(after, upto]` of the effects that may have matching events.
#[derive(Clone, Copy)]
struct OffsetRange {
    after: Offset,
    upto: Offset,
}

impl Events {
    /// Selects all events that the tenant of the current call may read.
    pub(crate) fn all(node: Arc<dyn Running>, link: TxLink) -> Self {
        let selection = Selection::default();
        let scope = TenantScope::current();
        Self {
            node,
            selection,
            wrong_key: None,
            after: None,
            before: None,
            is_back: false,
            scope,
            has_operators_tags: false,
            is_unguarded: false,
            is_local: false,
            is_read_incomplete: false,
            link,
        }
    }

    /// The events of one stream. This replaces any stream that was selected before. A read fails if `key` has the
    /// [wrong type](StreamKey).
    pub fn stream<S: Stream>(self, key: &(impl StreamKey + ?Sized)) -> Self {
        let stream = StreamName::of::<S>(key);
        let wrong_key = S::check_key(&key, &stream).err();
        Self { wrong_key, ..self.stream_named(stream) }
    }

    /// The events of the stream with this name, such as the stream of another event.
    pub fn stream_named(mut self, stream: StreamName) -> Self {
        self.selection.stream = Some(stream);
        self.wrong_key = None;
        self
    }

    /// The events of the type `E`, including its past schemas. Each further call adds a type.
    pub fn of<E: Event>(mut self) -> Self {
        self.selection.kinds.push(EventKind::of::<E>());
        self
    }

    /// As [`of`](Self::of), by the name under which the events were recorded.
    pub fn named(mut self, name: impl Into<Arc<str>>) -> Self {
        self.selection.kinds.push(EventKind::Name(name.into()));
        self
    }

    /// The events with this tag. After several calls, an event must have all of the tags.
    pub fn tag(mut self, tag: Tag) -> Self {
        self.selection.tags.push(tag);
        self
    }

    /// As [`tag`](Self::tag), for an operator, who may look for any tag on any shard.
    #[doc(hidden)]
    pub fn operators_tag(mut self, tag: Tag) -> Self {
        self.has_operators_tags = true;
        self.tag(tag)
    }

    /// The events that commands with this correlation id recorded.
    pub fn correlation(mut self, id: impl Into<Arc<str>>) -> Self {
        self.selection.correlation = Some(id.into());
        self
    }

    /// The events at or after `time`, wherever they are in the journal.
    ///
    /// An event's time comes from the clock of the node that received the call, so a later event may have an earlier
    /// time.
    pub fn since(mut self, time: Timestamp) -> Self {
        self.selection.since = Some(time);
        self
    }

    /// The events after a position, an event or a cursor.
    pub fn after(mut self, place: impl Into<HistoryCursor>) -> Self {
        self.after = Some(place.into());
        self
    }

    /// The events before a position, an event or a cursor.
    pub fn before(mut self, place: impl Into<HistoryCursor>) -> Self {
        self.before = Some(place.into());
        self
    }

    /// Includes the streams of [other tenants](crate::Builder::separate_tenants). By default, a read is limited to what
    /// the tenant of the current call may see.
    pub fn all_tenants(mut self) -> Self {
        self.scope = TenantScope::All;
        self
    }

    /// Reads for `tenant`, in place of the tenant of the current call.
    pub fn of_tenant(mut self, tenant: impl Into<Arc<str>>) -> Self {
        self.scope = TenantScope::Of(Some(tenant.into()));
        self
    }

    /// Adds no condition to a transaction. Otherwise a handler with a `Tx` runs again if the selected stream, tag or
    /// types get an event between its read and its commit.
    pub fn unguarded(mut self) -> Self {
        self.is_unguarded = true;
        self
    }

    /// Reads only what this node has applied, which needs no quorum. By default, a page has the level of the query
    /// that reads it, and elsewhere sees each acknowledged event.
    pub fn local(mut self) -> Self {
        self.is_local = true;
        self
    }

    /// Passes over forgotten events. Otherwise a forward read fails with `forgotten` if selected events after its
    /// cursor may be among them. A read from the start gets what was kept when it began, and fails only if retention
    /// overtakes it. The steps of a saga count only for a read of its stream.
    ///
    /// A compaction removes the names of events. So a read across streams that passes one fails for any stream of its
    /// tenant and of its types' aggregates that was forgotten up to a place after the cursor. If these aggregates have
    /// over a thousand such streams, in all tenants together, it assumes that there is one.
    pub fn even_if_incomplete(mut self) -> Self {
        self.is_read_incomplete = true;
        self
    }

    /// The newest events first.
    pub fn backwards(mut self) -> Self {
        self.is_back = true;
        self
    }

    /// Resumes where a page of the same selection [ended](EventPage::next).
    pub fn resume(mut self, next: HistoryCursor) -> Self {
        self.move_to(next);
        self
    }

    fn context(&self) -> &NodeContext {
        &self.node.commands().node
    }

    /// Makes the next read begin at `next`, in the direction of this read.
    fn move_to(&mut self, next: HistoryCursor) {
        let bound = if self.is_back { &mut self.before } else { &mut self.after };
        *bound = Some(next);
    }

    /// Reads at most `limit` events. A page has at most 1,000 events, and at most 1 MiB of payloads unless one
    /// event has more. If few events match, the search ends after a second, and the page may be short or empty.
    ///
    /// ```
    /// # async fn example(node: catga_runtime::Node) -> Result<(), catga_vocabulary::Fault> {
    /// let mut events = node.events().named("order.placed");
    /// loop {
    ///     let page = events.page(100).await?;
    ///     println!("{} events", page.events.len());
    ///     if !page.has_more {
    ///         break;
    ///     }
    ///     events = events.resume(page.next);
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// When the history cannot be read, or a cursor belongs to another incarnation of the journal. When this
    /// node cannot catch up with a leader. A [local](Self::local) read needs that only to go backwards from a point
    /// that this node has not applied yet. When events after the cursor are [forgotten](Self::even_if_incomplete).
    pub fn page(&self, limit: usize) -> BoxFuture<'_, Result<EventPage, Fault>> {
        Box::pin(self.read_page(limit))
    }

    /// Reads events live: first the recorded events, then each new event, without gaps or repeats.
    ///
    /// A slow reader reads from disk, and nothing is buffered for it. A read that goes
    /// [backwards](Self::backwards), or is limited by [`before`](Self::before), ends at its bound. A read that
    /// would pass over [forgotten](Self::even_if_incomplete) events ends with a fault.
    pub fn live(mut self) -> LiveEvents {
        // A forward read gets the events that this node lacks now once they arrive.
        self.is_local |= !self.is_back;
        LiveEvents::new(self)
    }

    /// Checks that the [after](Self::after) and [before](Self::before) cursors belong to this journal. Reading checks
    /// this too. A server calls this method first, so that it can fail before it begins a response.
    ///
    /// # Errors
    /// When a cursor belongs to another incarnation, as after a restore, or the selected stream or tag belongs to
    /// another shard. When the key of the stream has the wrong type.
    pub fn check_places(&self) -> Result<(), Fault> {
        if let Some(fault) = &self.wrong_key {
            return Err(fault.clone());
        }
        let node = self.context();
        if let Some(stream) = &self.selection.stream {
            // This shard has all events of its stream, whatever tags select among them.
            node.copied.check_shard(stream)?;
        } else if let Some(rule) = &node.copied.of_shard
            && !self.has_operators_tags
        {
            self.selection.tags.iter().try_for_each(|tag| rule.admit_tag(tag))?;
        }
        for cursor in [self.after, self.before].into_iter().flatten() {
            check_incarnation(&*node.journal, cursor.position())?;
        }
        Ok(())
    }

    /// Checks that the tenant of `reader` may read `stream`. A server calls this after it has admitted the reader.
    #[doc(hidden)]
    pub async fn check_tenant(&self, stream: &StreamName, reader: &Context) -> Result<(), Fault> {
        self.context().copied.check_shard(stream)?;
        let tenants = &self.node.commands().streams.tenants;
        tenants.admit(stream, reader.tenant.as_deref()).await.map(drop)
    }

    /// True if `event` matches the selection, and lies between its cursors.
    fn selects(&self, event: &RecordedEvent) -> bool {
        self.after.is_none_or(|after| after.is_before(&event.meta))
            && self.before.is_none_or(|before| before.is_after(&event.meta))
            && self.selection.matches(event)
    }

    /// Implements [`Events::page`].
    async fn read_page(&self, limit: usize) -> Result<EventPage, Fault> {
        if self.selection.stream.is_none() {
            self.node.commands().streams.tenants.admit_listing(&self.scope)?;
        }
        let limit = limit.clamp(1, PAGE_EVENTS);
        if self.link.is_guarding() {
            self.link.scope(Box::pin(self.guard())).await?;
        }

        let mut page = match self.fill_page(limit).await {
            // Retention has overtaken a first page. The reader has nothing yet, so it can begin again.
            Err(fault) if fault.code() == FaultCode::Forgotten && self.after.is_none() => {
                Box::pin(self.fill_page(limit)).await?
            }
            page => page?,
        };
        self.node.commands().releases.catalog.mark_unread(&mut page.events).await?;
        Ok(page)
    }

    async fn fill_page(&self, limit: usize) -> Result<EventPage, Fault> {
        let range = self.current_range().await?;
        let gaps = GapCheck::begin(self);
        let mut page = self.scan_page(range, limit, gaps.as_ref()).await?;
        if let Some(gaps) = &gaps {
            gaps.finish(&mut page).await?;
        }
        Ok(page)
    }

    async fn scan_page(
        &self,
        range: OffsetRange,
        limit: usize,
        gaps: Option<&GapCheck<'_>>,
    ) -> Result<EventPage, Fault> {
        let node = self.context();
        let tenants = &self.node.commands().streams.tenants;
        let started_at = node.host.now();
        let mut untagged = Vec::new();
        if !self.selection.tags.is_empty() {
            let catalog = &self.node.commands().releases.catalog;
            untagged =
                Box::pin(catalog.untagged_types(&self.selection.tags, self.selection.shapes()))
                    .await?;
        }

        let mut scan = self.begin_scan(range);
        scan.includes_forgotten = gaps.is_some() && scan.stream.is_none();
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
            scanned.retain(|event| self.selects(event));
            if let Some(gaps) = gaps
                && scan.includes_forgotten
            {
                scanned = gaps.keep(scanned).await?;
            }

            for event in scanned {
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

    /// Makes the transaction conflict with each new event that the selection might have. Call this before the read.
    async fn guard(&self) -> Result<(), Fault> {
        let commands = self.node.commands();
        let applied = commands.node.journal.applied().get();
        // No new event comes before a cursor that this node has reached.
        let is_in_past = self.before.is_some_and(|before| before.offset_upto() <= applied);
        if self.is_unguarded || is_in_past {
            return Ok(());
        }
        if let Some(stream) = &self.selection.stream {
            return note_stream(commands, stream).await;
        }

        let condition = match self.selection.tags.first() {
            Some(tag) => Condition::TagQuiet { tag: tag.clone(), after: applied },
            None => {
                let names = self.selection.search().names.into();
                Condition::EventsQuiet { view: VIEW.into(), names, after: applied }
            }
        };
        note_condition(commands, condition);
        Ok(())
    }
}

catga_host::debug_fields!(Events { selection, after, before, is_back, .. });

impl OffsetRange {
    /// True if `scan` has no effect of this range left to read.
    fn is_passed_by(self, scan: &EventScan) -> bool {
        if scan.is_back { scan.at <= self.after.next() } else { scan.at >= self.upto }
    }
}
