//! Warns when a subscriber misses events because its owner runs a release that does not take their type.
//!
//! Suppose a rolling release adds the event `order.shipped` to the subscriber `confirmations`. The owner, which is the
//! node that delivers the events, may still run the old release. It then moves the cursor past each `order.shipped`
//! without delivering it. Every node with the new release watches the cursor, and reports these events in the finding
//! `events-passed-over`.
//!
//! The missed events are not delivered afterwards, since later events of their streams have been delivered already.
//! Making the owner wait at such an event would be worse: the subscriber would stop whenever a single node takes a type
//! that the owner does not. That node could be a canary that adds the type, or the last old node while a release
//! removes it.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use catga_core::{Fault, Offset, Position};
use catga_journal::Filter;

use super::event_names::EventNames;
use crate::FindingCode;
use crate::base::context::NodeContext;
use crate::base::race::yield_now;
use crate::subscribers::cursors::cursor::{Cursor, EventPosition};
use crate::subscribers::cursors::records::RecordKeys;
use crate::subscribers::{PAGE, Subscription};

/// The wait after a check that could not read the journal.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// Compares the events that a subscriber takes on this node with the events that its owner takes.
struct Watcher<'a> {
    subscription: &'a Subscription,
    node: &'a NodeContext,
    keys: RecordKeys,
    /// The types of events that the latest known owner takes.
    owner_events: EventNames,
    /// The events up to here have been checked.
    checked: Cursor,
    /// The events that an owner has passed over, by the name of their type.
    passed_over: BTreeMap<Arc<str>, PassedOver>,
}

/// The positions of the first and the last missed event of one type.
struct PassedOver {
    first: Position,
    /// `None` once the latest missed event has been reported.
    last: Option<Position>,
}

/// Watches the cursor of `subscription` until the future is dropped. `now` is the head of the journal when the node
/// started, and only later events are checked.
pub(crate) async fn watch(
    subscription: &Subscription,
    node: &NodeContext,
    now: Offset,
) -> Infallible {
    let mut watcher = Watcher {
        subscription,
        node,
        keys: RecordKeys::of(subscription.name),
        owner_events: EventNames::default(),
        checked: Cursor::at(now),
        passed_over: BTreeMap::new(),
    };
    loop {
        // Watch the cursor while the owner lacks a type, and otherwise only the record of its event types. Watching the
        // cursor also catches a change of the types, because each effect that writes them writes the cursor too.
        let watches_cursor = watcher.owner_lacks_a_type();
        let key = if watches_cursor { &watcher.keys.cursor } else { &watcher.keys.events };
        let writes = node.journal.watch_records(key.as_str());

        match watcher.check().await {
            Ok(()) if watcher.owner_lacks_a_type() == watches_cursor => writes.changed().await,
            // The check has found an owner with other types of events, so the other record must be watched.
            Ok(()) => {}
            // The fault needs no report here: the journal or the subscriber's owner raises a finding for it.
            Err(_) => node.host.sleep(RETRY_INTERVAL).await,
        }
    }
}

impl Watcher<'_> {
    /// True if the subscriber takes a type of event on this node that the owner's release does not deliver at all.
    fn owner_lacks_a_type(&self) -> bool {
        let mut events = self.subscription.events.iter();
        events.any(|event| self.owner_events.lacks(event) && !self.has_past_name(event))
    }

    /// True if the method for `event` has a `past_name`. The former release then delivers the event to the subscriber
    /// of that name, so the event is not missed.
    fn has_past_name(&self, event: &str) -> bool {
        let mut methods = self.subscription.methods().iter();
        methods.any(|method| method.past_name.is_some() && method.events.contains(&event))
    }

    /// Checks the events that the cursor has passed since the last check, and reports the missed ones.
    async fn check(&mut self) -> Result<(), Fault> {
        let journal = &*self.node.journal;
        let subscriber = self.subscription.name;

        // Read the cursor before the event types. In the other order, a new owner could begin between the two reads,
        // and its moves of the cursor would be blamed on the previous owner.
        let Some(cursor_record) = journal.record(&self.keys.cursor).await? else { return Ok(()) };
        let latest_events = EventNames::read(journal, subscriber).await?;

        // If the cursor was written after the event types, the latest owner has moved it, so use that owner's types.
        // Otherwise the latest owner has only just begun: the previous owner moved the cursor, so keep its types for
        // the scan.
        if EventNames::recorded_at(journal, subscriber).await? < Some(cursor_record.offset) {
            self.owner_events.clone_from(&latest_events);
        }
        let cursor = self.keys.decode_cursor(&cursor_record.value)?.cursor;
        if self.owner_lacks_a_type() {
            self.scan(cursor).await?;
        }

        self.owner_events = latest_events;
        self.checked = self.checked.max(cursor);
        self.report();
        Ok(())
    }

    /// Notes the events that the owner has passed over on its way to `cursor`.
    async fn scan(&mut self, cursor: Cursor) -> Result<(), Fault> {
        let journal = &*self.node.journal;
        let filter = Filter::Names(self.subscription.events);
        while self.checked < cursor && self.checked.upto < journal.applied().get() {
            let page = journal.page(self.checked.upto, &filter, PAGE).await?;
            for event in page.events.iter().filter(|event| !self.owner_events.includes(event)) {
                let at = EventPosition::of(event);
                let is_newly_passed = cursor.is_past(at) && !self.checked.is_past(at);
                if is_newly_passed && !self.has_past_name(&event.name) {
                    let position = event.meta.position;
                    let entry = self.passed_over.entry(event.name.clone());
                    let passed_over = entry.or_insert(PassedOver { first: position, last: None });
                    passed_over.last = Some(position);
                }
            }
            self.checked = cursor.min(Cursor::at(page.upto));
            yield_now().await;
        }
        Ok(())
    }

    /// Raises a finding for each type with missed events that have not been reported yet.
    fn report(&mut self) {
        let subscriber = self.subscription.name;
        for (event, PassedOver { first, last }) in self.passed_over.iter_mut() {
            // If the subscriber once took this type, the owner may have a newer release that drops the type on purpose.
            // So the report waits until an owner takes the type again.
            if self.owner_events.has_dropped(event) {
                continue;
            }
            let Some(last) = last.take() else { continue };
            let message = format!(
                "`{subscriber}` has passed over `{event}` from {first} to {last}, since its owner had a release \
                 without that event; if these are needed, deliver them under a new name that begins at the start"
            );
            let finding =
                FindingCode::EventsPassedOver.finding(message).with("subscriber", subscriber);
            self.node.findings.warn(finding.with("event", event));
        }
    }
}
