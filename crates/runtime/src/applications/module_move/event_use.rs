//! Finds missing event imports after a module has moved out of its program (the *monolith*) into a new application.
//!
//! For example, a view of the monolith folds `PaymentMade`, which only the new application records since the move. The
//! monolith should import that event, but the omission is easy to miss: its journal still has the events from before
//! the move, so the view looks sound although it gets no new ones. The monolith therefore asks the new application
//! which events that application reads and records, and compares those with its own. While one side misses events of
//! the other, the monolith's calls wait, so that they cause no further such events.

use std::collections::BTreeSet;

use bytes::Bytes;
use catga_journal::Filter;
use catga_vocabulary::{Fault, FaultCode, NO_CONTEXT, Offset};
use serde::{Deserialize, Serialize};
use tokio::sync::Mutex;

use crate::base::race::yield_now;
use crate::calls::{Calls, HandOverRecord, Link, Repeat, request};
use crate::command::lineage::Lineage;

/// The name of the query whose reply is an [`EventUse`].
pub(crate) const NAME: &str = "catga.event-use";

/// One scan of the journal reads at most this many effects. If there are more new ones, it skips the oldest.
const WINDOW: u64 = 20_000;

/// The names of the events that one of the two applications uses.
#[derive(Debug, Serialize, Deserialize)]
struct EventUse {
    /// The events that the program reads but does not import.
    read: Vec<String>,
    /// The events that were added to the journal since the move.
    recorded: Vec<String>,
}

/// Keeps track of the events that this node's own journal has recorded since the move.
#[derive(Default)]
pub(crate) struct EventWatch {
    /// The lock is held during a scan, so that two scans do not read the same events.
    scanned: Mutex<Scanned>,
}

/// The result of all scans so far.
#[derive(Default)]
struct Scanned {
    /// The offset after which the next scan goes on.
    upto: Offset,
    /// The names of the events that were found.
    names: BTreeSet<String>,
}

impl EventWatch {
    /// Answers the query in the new application. `body` is the incarnation of the monolith's journal at the move.
    pub(crate) async fn answer(&self, calls: &Calls, body: &[u8]) -> Result<Bytes, Fault> {
        let restores = Lineage::read(calls.journal()).await?.restores();
        let backup = restores.iter().find(|backup| body == backup.incarnation.to_be_bytes());
        let backup = backup.ok_or_else(|| Fault::invalid("no backup of that journal is here"))?;
        let own = self.own_use(calls, backup.offset).await?;
        Ok(serde_json::to_vec(&own).expect("names can be written as JSON").into())
    }

    /// Runs in the monolith. Asks the new application, and objects to further calls if one side reads an event without
    /// importing it, although only the other side records it.
    pub(crate) async fn compare(
        &self,
        calls: &Calls,
        link: &Link,
        hand_over: &HandOverRecord,
    ) -> Result<(), Fault> {
        let body = Bytes::copy_from_slice(&hand_over.incarnation.to_be_bytes());
        let request = request::new(NAME, 1, body, &NO_CONTEXT);
        let within = calls.node.limits.deadline;
        let reply = link.reply(calls, request, Repeat::Query, within).await?;
        let other: EventUse =
            serde_json::from_slice(&reply).map_err(|error| link.unreadable(&error))?;
        let own = self.own_use(calls, Offset(hand_over.marked_at)).await?;

        let own_name = "this application";
        let other_name = format!("`{}`", link.application);
        let missed_here = own.missed(&other).map(|event| (event, own_name, &*other_name));
        let missed_there = other.missed(&own).map(|event| (event, &*other_name, own_name));
        let mut reasons = Vec::new();
        for (event, reader, writer) in missed_here.chain(missed_there) {
            if !link.recorded_by_both.iter().any(|names| names.contains(&event.as_str())) {
                reasons.push(format!(
                    "{reader} reads `{event}` without importing it, and since the move only {writer} records it"
                ));
            }
        }

        let objection = (!reasons.is_empty()).then(|| {
            let message = format!(
                "{}; import it or remove its readers. If each side needs only its own, add \
                 `.recorded_by_both::<(…,)>()` to the import of {other_name}",
                reasons.join("; ")
            );
            Fault::new(FaultCode::DependencyUnavailable, message)
        });
        link.objection.lock().clone_from(&objection);
        objection.map_or(Ok(()), Err)
    }

    /// Scans the new events of this journal, and returns which events this application reads, and which it has recorded
    /// since the offset `moved_at`.
    async fn own_use(&self, calls: &Calls, moved_at: Offset) -> Result<EventUse, Fault> {
        let journal = calls.journal();
        let mut scanned = self.scanned.lock().await;
        let end = journal.applied().get();
        let window_start = Offset(end.0.saturating_sub(WINDOW));
        scanned.upto = scanned.upto.max(moved_at).max(window_start);

        while scanned.upto < end {
            let page = journal.page(scanned.upto, &Filter::All, 1000).await?;
            for event in page.events.iter().filter(|event| !event.name.starts_with("catga.")) {
                // Checked first, so that a known name is not allocated again.
                if !scanned.names.contains(&*event.name) {
                    scanned.names.insert(event.name.to_string());
                }
            }
            scanned.upto = page.upto;
            yield_now().await;
        }

        let read = calls.links.uncopied_events(&calls.commands);
        let read: BTreeSet<_> = read.into_iter().map(str::to_owned).collect();
        Ok(EventUse {
            read: Vec::from_iter(read),
            recorded: scanned.names.iter().cloned().collect(),
        })
    }
}

impl EventUse {
    /// The events that this side reads and that only the `other` side records.
    fn missed<'a>(&'a self, other: &'a Self) -> impl Iterator<Item = &'a String> {
        self.read
            .iter()
            .filter(|name| !self.recorded.contains(name) && other.recorded.contains(name))
    }
}
