//! [`Events`], with which a program selects recorded events and reads them, in pages or live.
//!
//! For example, `node.events().of::<OrderPlaced>().page(100)` returns the first 100 such events that the journal still
//! has, and a cursor from which the next page resumes. A read records nothing, and the node keeps no state between two
//! pages.
//!
//! - [`selection`]: the filters of a read, such as a stream, a tag or a time.
//! - [`paging`]: reads one page.
//! - [`guard`]: adds the condition of a read to a transaction.
//! - [`live`]: reads page after page, and then waits for new events.
//! - [`past_state`]: folds the events of one stream into the state that its aggregate had at some point.

#[cfg(test)]
mod fuzz;
mod guard;
mod live;
mod paging;
mod past_state;
mod selection;

use std::sync::Arc;

use catga_host::BoxFuture;
use catga_vocabulary::{
    Context, Event, Fault, RecordedEvent, Stream, StreamKey, StreamName, Tag, Timestamp, TxLink,
};

pub use self::live::LiveEvents;
pub use self::past_state::{At, PastState, StateError, StateHistory};
pub(crate) use self::past_state::{fold_one, fold_upto};
use self::selection::{EventKind, Selection};
use crate::HistoryCursor;
use crate::base::context::{NodeContext, check_incarnation};
use crate::base::tenant_rules::TenantScope;
use crate::command::Running;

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
    /// that this node has not applied yet.
    pub fn page(&self, limit: usize) -> BoxFuture<'_, Result<EventPage, Fault>> {
        Box::pin(self.read_page(limit))
    }

    /// Reads events live: first the recorded events, then each new event, without gaps or repeats.
    ///
    /// A slow reader reads from disk, and nothing is buffered for it. A read that goes
    /// [backwards](Self::backwards), or is limited by [`before`](Self::before), ends at its bound. Events that are
    /// forgotten before they are read are skipped, and the node logs and counts such a miss.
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

    /// True if `event` matches the selection, and lies between the cursor `after` and the selection's `before` cursor.
    fn selects(&self, event: &RecordedEvent, after: Option<HistoryCursor>) -> bool {
        after.is_none_or(|after| after.is_before(&event.meta))
            && self.before.is_none_or(|before| before.is_after(&event.meta))
            && self.selection.matches(event)
    }
}

catga_host::debug_fields!(Events { selection, after, before, is_back, .. });
