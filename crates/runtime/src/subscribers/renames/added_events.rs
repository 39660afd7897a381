//! Reports the events that a subscriber takes in this release, and that an owner with another release passes over.
//!
//! They are not delivered afterwards, since later events of their streams have been. Nor does the owner wait at them: a
//! canary would stop the subscriber, and so would an old node while a release removes an event type.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use catga_core::sorted::VecMap;
use catga_core::{Fault, Offset, Position};
use catga_journal::Filter;

use super::event_names::EventNames;
use crate::FindingCode;
use crate::base::context::NodeContext;
use crate::base::race::yield_now;
use crate::subscribers::cursors::cursor::{Cursor, EventPosition};
use crate::subscribers::cursors::records::RecordKeys;
use crate::subscribers::{PAGE, Subscription};

const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// What this node knows about the owners of a subscriber.
struct Watcher<'a> {
    subscription: &'a Subscription,
    node: &'a NodeContext,
    keys: RecordKeys,
    /// The events of the last owner.
    names: EventNames,
    checked: Cursor,
    /// By the name of the event.
    passed: VecMap<Arc<str>, Passed>,
}

/// The events of one name that were passed over.
struct Passed {
    first: Position,
    /// None once it is reported.
    last: Option<Position>,
}

/// Checks the events after `now`, the head of the journal when the node started.
pub(crate) async fn watch(
    subscription: &Subscription,
    node: &NodeContext,
    now: Offset,
) -> Infallible {
    let keys = RecordKeys::of(subscription.name);
    let names = EventNames::default();
    let checked = Cursor::at(now);
    let passed = VecMap::new();
    let mut watcher = Watcher { subscription, node, keys, names, checked, passed };
    loop {
        // Each write of the names is one of the cursor too.
        let lacks_any = watcher.lacks_any();
        let key = if lacks_any { &watcher.keys.cursor } else { &watcher.keys.events };
        let writes = node.journal.watch_records(key.as_str());
        match watcher.check().await {
            Ok(()) if watcher.lacks_any() == lacks_any => writes.changed().await,
            Ok(()) => {}
            // The journal or the owner has a finding.
            Err(_) => node.host.sleep(RETRY_INTERVAL).await,
        }
    }
}

impl Watcher<'_> {
    fn lacks_any(&self) -> bool {
        self.subscription.events.iter().any(|it| self.names.lacks(it) && !self.has_past_name(it))
    }

    /// True if the former release delivers `event` under another name.
    fn has_past_name(&self, event: &str) -> bool {
        let mut methods = self.subscription.methods().iter();
        methods.any(|it| it.past_name.is_some() && it.events.contains(&event))
    }

    async fn check(&mut self) -> Result<(), Fault> {
        let journal = &*self.node.journal;
        let subscriber = self.subscription.name;
        // In this order, so that no move of the cursor counts for an earlier owner.
        let Some(record) = journal.record(&self.keys.cursor).await? else { return Ok(()) };
        let names = EventNames::read(journal, subscriber).await?;
        if EventNames::recorded_at(journal, subscriber).await? < Some(record.offset) {
            self.names.clone_from(&names);
        }
        let cursor = self.keys.decode_cursor(&record.value)?.cursor;
        if self.lacks_any() {
            self.scan(cursor).await?;
        }
        (self.names, self.checked) = (names, self.checked.max(cursor));
        self.report();
        Ok(())
    }

    /// Notes the events that the owner has passed over on its way to `cursor`.
    async fn scan(&mut self, cursor: Cursor) -> Result<(), Fault> {
        let journal = &*self.node.journal;
        let filter = Filter::Names(self.subscription.events);
        while self.checked < cursor && self.checked.upto < journal.applied().get() {
            let page = journal.page(self.checked.upto, &filter, PAGE).await?;
            for event in page.events.iter().filter(|it| !self.names.includes(it)) {
                let at = EventPosition::of(event);
                let position = event.meta.position;
                if cursor.is_past(at)
                    && !self.checked.is_past(at)
                    && !self.has_past_name(&event.name)
                {
                    let passed = self.passed.entry(event.name.clone());
                    passed.or_insert(Passed { first: position, last: None }).last = Some(position);
                }
            }
            self.checked = cursor.min(Cursor::at(page.upto));
            yield_now().await;
        }
        Ok(())
    }

    fn report(&mut self) {
        let subscriber = self.subscription.name;
        for (event, Passed { first, last }) in self.passed.iter_mut() {
            // The owner may have the newer release. That is ruled out once an owner takes the event again.
            let Some(last) = last.take_if(|_| !self.names.has_dropped(event)) else { continue };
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
