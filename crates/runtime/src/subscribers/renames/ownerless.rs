//! Finds and reports ownerless subscribers: those that have a cursor, but that no node runs.
//!
//! When a release drops the subscriber `mail`, or renames it to `confirmations`, the cursor and the dead letters of
//! `mail` stay in the journal. Its events are then not delivered, and retention keeps them. So the health has the
//! finding `subscriber-without-owner` until `mail` runs again, or an operator hands it over or removes it.
//!
//! The finding is built without reading the journal. For that, a background task keeps a list of the cursors whose
//! subscribers are missing from this node's program, in [`ForeignCursors`].

use std::sync::Arc;
use std::time::Duration;

use catga_journal::Journal;
use catga_vocabulary::{Each, Fault};
use parking_lot::Mutex;

use crate::base::context::NodeContext;
use crate::command::Commands;
use crate::subscribers::cursors::progress::read_queue;
use crate::subscribers::cursors::records::{PREFIX, RecordKeys};
use crate::subscribers::{PAGE, Subscription};
use crate::{Finding, FindingCode};

/// The minimum time between two reads of all cursors. Without it, each recorded delivery would cause such a read.
const READ_INTERVAL: Duration = Duration::from_secs(1);

/// A subscriber or a bridge that has a cursor, and that no node runs.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct OwnerlessSubscriber {
    /// The name of the subscriber or the bridge.
    pub name: String,
    /// Where the cursor is: in the journal with [`Each::Cluster`], and on the disk of this node with [`Each::Node`].
    pub each: Each,
    /// The number of events that the subscriber has failed to process.
    pub dead_letters: usize,
    /// The number of events that wait behind the dead letters.
    pub parked: usize,
}

/// The subscribers that have a cursor in the journal and are missing from this node's program, as last read.
#[derive(Debug, Default)]
pub(crate) struct ForeignCursors {
    /// Not all of these are ownerless: under balanced execution, subscribers run on any node, so a peer may run some of
    /// them.
    pub(crate) subscribers: Mutex<Vec<OwnerlessSubscriber>>,
}

impl ForeignCursors {
    /// Updates the list whenever a record of any subscriber has changed, and never returns. `own` are this node's
    /// subscribers with `each = "cluster"`.
    pub(crate) async fn follow(
        self: Arc<Self>,
        node: Arc<NodeContext>,
        own: Vec<Arc<Subscription>>,
    ) {
        let watch = node.journal.watch_records(PREFIX);
        // The successor in a declared rename is about to take the cursor over, and reports if it cannot.
        let is_own = |name: &str| {
            own.iter().any(|subscription| {
                subscription.cursor_names().contains(&name)
                    || subscription.renamed_from().contains(&name)
            })
        };
        loop {
            match read_subscribers_except(&*node.journal, &is_own).await {
                Ok(foreign) => {
                    *self.subscribers.lock() = foreign;
                    watch.changed().await;
                }
                // A debug line is enough, since a journal that cannot be read raises a finding itself.
                Err(fault) => {
                    tracing::debug!(%fault, "cannot list the cursors of subscribers")
                }
            }
            node.host.sleep(READ_INTERVAL).await;
        }
    }
}

impl OwnerlessSubscriber {
    pub(crate) fn finding(&self) -> Finding {
        let Self { name, dead_letters, parked, .. } = self;
        let is_cluster_wide = self.each == Each::Cluster;
        let each = if is_cluster_wide { "cluster" } else { "node" };
        let state = if is_cluster_wide {
            format!(
                "a cursor, {dead_letters} dead letters and {parked} events behind them, and no node runs it"
            )
        } else {
            "a cursor on this node, which does not run it".to_owned()
        };
        let message = format!(
            "subscriber `{name}` has {state}: run a release that has it with `each = \"{each}\"`, use `subscribers hand-over` to \
             such a subscriber, or drop its undelivered events with `subscribers remove`; if its module is moving out, \
             run `imports hand-over` before that"
        );
        let finding = FindingCode::SubscriberWithoutOwner.finding(message);
        finding.with("subscriber", name).with("each", each)
    }
}

/// The names of all subscribers that have a cursor in the journal.
pub(crate) async fn recorded_subscribers(journal: &dyn Journal) -> Result<Vec<String>, Fault> {
    let mut names = Vec::new();
    // Return an empty list if the backend cannot list records by prefix. Such a backend has no journal time either,
    // which is how it is recognized.
    if journal.time_ms().is_none() {
        return Ok(names);
    }

    let mut next_page = Some(PREFIX.to_owned());
    while let Some(from) = next_page {
        let page = journal.records(PREFIX, &from, PAGE).await?;
        // Each subscriber has several records, and only the key of its cursor yields a name.
        names.extend(page.records.iter().filter_map(|(key, _)| RecordKeys::subscriber_of(key)));
        next_page = page.next;
    }
    Ok(names)
}

/// Reads the subscribers that have a cursor in the journal, except those whose name `is_excluded`.
pub(super) async fn read_subscribers_except(
    journal: &dyn Journal,
    is_excluded: &(dyn Fn(&str) -> bool + Sync),
) -> Result<Vec<OwnerlessSubscriber>, Fault> {
    let mut found = Vec::new();
    for name in recorded_subscribers(journal).await? {
        if is_excluded(&name) {
            continue;
        }
        // A subscriber whose dead letters cannot be read is still listed, with counts of zero.
        let queue = read_queue(journal, &name).await.ok().flatten().unwrap_or_default();
        let dead_letters = queue.failed().count() + queue.overflowed();
        let parked = queue.parked();
        found.push(OwnerlessSubscriber { name, each: Each::Cluster, dead_letters, parked });
    }
    Ok(found)
}

/// True if this node is balanced, and a reachable peer has the subscriber `name`.
pub(crate) fn runs_on_balanced_node(commands: &Commands, name: &str) -> bool {
    let balance = commands.balancer.balance.as_ref();
    balance.is_some_and(|balance| balance.directory.has_subscriber(name))
}
