//! Reads the history: recorded events in pages or live, and former states of aggregates.
//!
//! In go a selection, such as a stream, a tag or a time, and the cursor of the last page. Out come the events that the
//! journal still has. It records nothing, and keeps no state between calls.

#[cfg(test)]
mod fuzz;
mod live;
mod past_state;
mod selection;

use std::sync::Arc;
use std::time::Duration;

use catga_core::{
    Context, Event, Fault, FaultCode, Offset, RecordedEvent, Stream, StreamKey, StreamName, Tag,
    Timestamp,
};
use catga_host::BoxFuture;
use catga_journal::{EventScan, Journal, PAGE_BYTES};

pub use self::live::LiveEvents;
pub(crate) use self::past_state::DELIVERY_WITH_TX;
pub use self::past_state::{At, PastState, StateError, StateHistory};
use self::selection::{EventKind, Selection};
use crate::HistoryCursor;
use crate::base::context::{NodeContext, check_incarnation};
use crate::base::followers::Follower;
use crate::command::Running;

/// The maximum number of events in a page.
const PAGE_EVENTS: usize = 1000;

/// The maximum time spent filling a page when few events match.
const FILL_WAIT: Duration = Duration::from_secs(1);

/// Selects recorded events, and reads them. [`Node::events`](crate::Node::events) returns all of them.
///
/// It holds no resources, but keeps the node running, as a clone of the node does.
#[derive(Clone)]
#[must_use = "nothing is read before `page` or `live`"]
pub struct Events {
    node: Arc<dyn Running>,
    selection: Selection,
    after: Option<HistoryCursor>,
    before: Option<HistoryCursor>,
    is_back: bool,
    /// The tenant of the call that reads.
    tenant: Option<Arc<str>>,
}

/// A page of events, with the cursor of the next page.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct EventPage {
    /// The events, oldest first unless they are read [backwards](Events::backwards).
    pub events: Vec<RecordedEvent>,
    /// The cursor of the next page, for [`Events::resume`]. After the last page, it resumes at future events.
    pub next: HistoryCursor,
    /// False if no more events are available now. If few events match, it may be true for a short or empty page.
    pub has_more: bool,
}

impl Events {
    pub(crate) fn all(node: Arc<dyn Running>) -> Self {
        let selection = Selection::default();
        let tenant = Context::current().tenant;
        Self { node, selection, after: None, before: None, is_back: false, tenant }
    }

    /// The events of one stream, in place of a stream that was chosen before.
    pub fn stream<S: Stream>(self, key: &(impl StreamKey + ?Sized)) -> Self {
        self.stream_named(StreamName::of::<S>(key))
    }

    /// The events of the stream with this name, such as the stream of another event.
    pub fn stream_named(mut self, stream: StreamName) -> Self {
        self.selection.stream = Some(stream);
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

    /// The events that commands with this correlation id recorded.
    pub fn correlation(mut self, id: impl Into<Arc<str>>) -> Self {
        self.selection.correlation = Some(id.into());
        self
    }

    /// The events at or after `time`, wherever they are in the journal.
    ///
    /// An event has the time of the node that was called, so a later event may have an earlier time.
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

    /// Also the streams of [other tenants](crate::Builder::separate_tenants) than that of the current call.
    pub fn all_tenants(mut self) -> Self {
        self.tenant = None;
        self
    }

    /// The newest events first.
    pub fn backwards(mut self) -> Self {
        self.is_back = true;
        self
    }

    /// Resumes where a page of the same selection [ended](EventPage::next).
    pub fn resume(mut self, next: HistoryCursor) -> Self {
        self.go_on(next);
        self
    }

    fn context(&self) -> &NodeContext {
        &self.node.commands().node
    }

    fn go_on(&mut self, next: HistoryCursor) {
        let bound = if self.is_back { &mut self.before } else { &mut self.after };
        *bound = Some(next);
    }

    /// Reads at most `limit` events. A page has at most 1,000 events, and at most 1 MiB of payloads unless one
    /// event has more. If few events match, it ends after a second.
    ///
    /// ```
    /// # async fn example(node: catga_runtime::Node) -> Result<(), catga_core::Fault> {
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
    /// When the history cannot be read, or a cursor belongs to another incarnation of the journal. When it is read
    /// backwards from a place that this node has not applied, and the node cannot catch up with a leader.
    pub fn page(&self, limit: usize) -> BoxFuture<'_, Result<EventPage, Fault>> {
        Box::pin(self.read_page(limit))
    }

    async fn read_page(&self, limit: usize) -> Result<EventPage, Fault> {
        let journal = &*self.context().journal;
        let host = &self.context().host;
        let limit = limit.clamp(1, PAGE_EVENTS);
        let (mut low, mut high) = self.range(journal)?;
        if self.is_back && self.before.is_some_and(|before| before.offset_upto() > high) {
            // The cursor may come from a node that is ahead, and no later page returns to the events in between.
            let node = self.context();
            Box::pin(node.confirmed_head(node.limits.deadline)).await?;
            (low, high) = self.range(journal)?;
        }
        let started = host.now();
        if !self.selection.tags.is_empty() {
            Box::pin(self.check_tags(low)).await;
        }
        let at = if self.is_back { high.next() } else { low };
        let bound = if self.is_back { self.before } else { self.after };
        let mut next = bound.unwrap_or_else(|| self.context().position(at).into());
        let is_end = |at: Offset| if self.is_back { at <= low.next() } else { at >= high };
        let mut events = Vec::<RecordedEvent>::new();
        let mut bytes = 0;
        let mut read = limit;
        let search = self.selection.search();
        // A stream is read by its links. Summaries help only to pass the old part of a long stream.
        let mut skips = self.selection.stream.is_none();
        let mut scan = EventScan::default();
        (scan.stream, scan.filter) = (self.selection.stream.clone(), self.selection.filter());
        (scan.is_back, scan.at) = (self.is_back, at);
        scan.index = bound.and_then(|bound| bound.index_for(&scan));
        while !is_end(scan.at) {
            let mut found = Vec::new();
            let skip = || match self.is_back {
                true => journal.skip_before(scan.at, &search).max(low.next()),
                false => journal.skip_after(scan.at, &search).min(high),
            };
            match skips.then(skip) {
                Some(upto) if upto != scan.at => (scan.at, scan.index) = (upto, None),
                _ => found = journal.scan(&mut scan, read).await?,
            }
            skips |= search.since.is_some();
            next = next.moved_to(&scan);
            for event in found.into_iter().filter(|event| self.has(event, self.after)) {
                let tenants = &self.node.commands().streams.tenants;
                match tenants.admit_event(&event.meta, self.tenant.as_deref()).await {
                    Err(it) if it.code() == FaultCode::Denied && scan.stream.is_none() => continue,
                    admitted => admitted?,
                }
                let would_be = bytes + event.payload.len();
                if let Some(last) = events.last()
                    && (events.len() >= limit || would_be > PAGE_BYTES)
                {
                    return Ok(EventPage { next: last.into(), events, has_more: true });
                }
                bytes = would_be;
                events.push(event);
            }
            let is_full = events.len() >= limit || bytes >= PAGE_BYTES;
            if is_full || host.now().saturating_sub(started) >= FILL_WAIT {
                break;
            }
            // Few match: larger pages scan faster.
            read = (2 * read).min(PAGE_EVENTS);
            tokio::task::yield_now().await;
        }
        Ok(EventPage { events, next, has_more: !is_end(scan.at) })
    }

    /// Reads events live: first the recorded events, then each new event, without gaps or repeats.
    ///
    /// A slow reader reads from disk, and nothing is buffered for it. Reading [backwards](Self::backwards) or
    /// [before](Self::before) a cursor ends at the bound. Events that are forgotten before they are read are skipped,
    /// and the node logs and counts that.
    pub fn live(self) -> LiveEvents {
        LiveEvents::new(self)
    }

    /// Checks that the [after](Self::after) and [before](Self::before) cursors belong to this journal. Reading checks
    /// this too; a server calls it before it begins a response.
    ///
    /// # Errors
    /// When a cursor belongs to another incarnation, as after a restore, or the stream to another shard.
    pub fn check_places(&self) -> Result<(), Fault> {
        self.selection.stream.iter().try_for_each(|it| self.context().copied.check_shard(it))?;
        let check = |it: HistoryCursor| check_incarnation(&*self.context().journal, it.position());
        self.after.map_or(Ok(()), check).and(self.before.map_or(Ok(()), check))
    }

    /// Checks that the tenant of `reader` may read `stream`; called by a server that has admitted the reader.
    #[doc(hidden)]
    pub async fn check_tenant(&self, stream: &StreamName, reader: &Context) -> Result<(), Fault> {
        self.context().copied.check_shard(stream)?;
        self.node.commands().streams.tenants.admit(stream, reader.tenant.as_deref()).await.map(drop)
    }

    /// The offset range `(low, high]` that may contain matching events.
    fn range(&self, journal: &dyn Journal) -> Result<(Offset, Offset), Fault> {
        self.check_places()?;
        let low = self.after.map_or(Offset::ZERO, HistoryCursor::offset_after);
        let applied = journal.applied().get();
        let high = self.before.map_or(applied, |before| before.offset_upto().min(applied));
        Ok((low, high.max(low)))
    }

    /// Reports the events after `low` that an earlier release has recorded without a selected tag.
    async fn check_tags(&self, low: Offset) {
        let commands = self.node.commands();
        let selection = &self.selection;
        let Some(types) = commands.releases.name_collisions.get() else { return };
        let wants =
            |it: &RecordedEvent| it.meta.position.offset > low && selection.has_apart_from_tags(it);
        for tag in &selection.tags {
            types.check_tag(&commands.node, (tag, selection.shapes()), &wants).await;
        }
    }

    fn has(&self, event: &RecordedEvent, after: Option<HistoryCursor>) -> bool {
        after.is_none_or(|after| after.is_before(&event.meta))
            && self.before.is_none_or(|before| before.is_after(&event.meta))
            && self.selection.has(event)
    }

    /// Waits until there may be events past the cursor. Returns false if no more events can follow.
    async fn wait_for_more(&self, follower: &mut Option<Follower>) -> bool {
        let (Some(after), false) = (self.after, self.is_back) else { return false };
        // A cursor may point into an effect that has more events, or is not applied yet.
        let next = after.offset_after().next();
        if self.before.is_some_and(|before| before.offset_upto() < next) {
            return false;
        }
        let node = self.context();
        let (Some(stream), None) = (&self.selection.stream, self.before) else {
            return node.journal.applied().reach(next).await;
        };
        let follower = follower.get_or_insert_with(|| Follower::new(node, stream.clone()));
        follower.reach(&*node.journal, next).await
    }
}

catga_host::debug_fields!(Events { selection, after, before, is_back, .. });
