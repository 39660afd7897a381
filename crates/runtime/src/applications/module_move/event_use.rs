//! Finds the events that one side of a move reads, and that only the other side records.
//!
//! Both journals have the events from before the move, so a view that gets no further ones looks sound.

use bytes::Bytes;
use catga_core::sorted::VecSet;
use catga_core::{Fault, FaultCode, NO_CONTEXT, Offset};
use catga_journal::Filter;
use serde::{Deserialize, Serialize};
use tokio::sync::Mutex;

use crate::base::race::yield_now;
use crate::calls::{Calls, HandOverRecord, Link, Repeat, request};
use crate::command::lineage::Lineage;
use crate::{Finding, FindingCode};

/// The name of the query whose reply is an [`EventUse`].
pub(crate) const NAME: &str = "catga.event-use";

/// The most effects that one look reads. Those are the latest ones.
const WINDOW: u64 = 20_000;

/// The names of the events of one side.
#[derive(Debug, Serialize, Deserialize)]
struct EventUse {
    /// Its program reads them, and does not copy them.
    read: Vec<String>,
    /// Its journal has got them since the move.
    recorded: Vec<String>,
}

/// What this node has seen of the events of its own side.
#[derive(Default)]
pub(crate) struct EventWatch {
    /// The offset up to which it has looked, and the names that it has found.
    recorded: Mutex<(Offset, VecSet<String>)>,
}

impl EventWatch {
    /// The reply of the new application. The `body` is the incarnation of the journal that it has left.
    pub(crate) async fn answer(&self, calls: &Calls, body: &[u8]) -> Result<Bytes, Fault> {
        let restores = Lineage::read(calls.journal()).await?.restores();
        let backup = restores.iter().find(|it| body == it.incarnation.to_be_bytes());
        let backup = backup.ok_or_else(|| Fault::invalid("no backup of that journal is here"))?;
        let own = self.look(calls, backup.offset).await?;
        Ok(serde_json::to_vec(&own).expect("names can be written as JSON").into())
    }

    /// The findings of the former monolith about both sides.
    pub(crate) async fn compare(
        &self,
        calls: &Calls,
        link: &Link,
        hand_over: &HandOverRecord,
    ) -> Result<Vec<Finding>, Fault> {
        let body = Bytes::copy_from_slice(&hand_over.incarnation.to_be_bytes());
        let request = request::new((NAME, 1), body, &NO_CONTEXT);
        let within = calls.node.limits.deadline;
        let other: EventUse = match link.reply(calls, request, Repeat::Query, within).await {
            // It runs an earlier build.
            Err(fault) if fault.code() == FaultCode::NoHandler => return Ok(Vec::new()),
            reply => serde_json::from_slice(&reply?).map_err(|error| link.unreadable(&error))?,
        };
        let own = self.look(calls, Offset(hand_over.marked_at)).await?;
        let this = "this application";
        let that = &*format!("`{}`", link.application);
        let missed = (own.missed(&other).map(|event| (event, this, that)))
            .chain(other.missed(&own).map(|event| (event, that, this)));
        let finding = |(event, reader, writer)| {
            let message = format!(
                "{reader} reads `{event}` without importing it, and since the move only {writer} records it; \
                 import it or remove its readers, and check what has used their state meanwhile"
            );
            let finding = FindingCode::EventNotImported.finding(message);
            finding.with("application", &link.application).with("event", event)
        };
        Ok(missed.map(finding).collect())
    }

    async fn look(&self, calls: &Calls, moved_at: Offset) -> Result<EventUse, Fault> {
        let journal = calls.journal();
        let (upto, recorded) = &mut *self.recorded.lock().await;
        let end = journal.applied().get();
        *upto = moved_at.max(*upto).max(Offset(end.0.saturating_sub(WINDOW)));
        while *upto < end {
            let page = journal.page(*upto, &Filter::All, 1000).await?;
            for event in page.events.iter().filter(|it| !it.name.starts_with("catga.")) {
                if !recorded.contains(&*event.name) {
                    recorded.insert(event.name.to_string());
                }
            }
            *upto = page.upto;
            yield_now().await;
        }
        let read = calls.links.uncopied_events(&calls.commands);
        let read: VecSet<_> = read.into_iter().map(str::to_owned).collect();
        Ok(EventUse { read: read.to_vec(), recorded: recorded.to_vec() })
    }
}

impl EventUse {
    /// The events that this side reads and that only `other` records.
    fn missed<'a>(&'a self, other: &'a Self) -> impl Iterator<Item = &'a String> {
        self.read.iter().filter(|it| !self.recorded.contains(it) && other.recorded.contains(it))
    }
}
