//! Finds the subscribers that have a cursor and that no node runs, as after a release has renamed or dropped one.

use std::sync::Arc;
use std::time::Duration;

use catga_core::{Each, Fault, StreamName};
use catga_journal::Journal;
use parking_lot::Mutex;

use super::overlap::Overlap;
use crate::base::supervisor::WorkKind;
use crate::command::Commands;
use crate::command::balance::Workload;
use crate::subscribers::cursors::progress::read_queue;
use crate::subscribers::cursors::records::{PREFIX, RecordKeys};
use crate::subscribers::delivery::target::SubscriptionTarget;
use crate::subscribers::{PAGE, SubscriberAdmin, Subscription, Subscriptions};
use crate::{Finding, FindingCode};

const LOG_TARGET: &str = "catga_runtime::read::subscription::ownerless";

/// The minimum time between two reads of the records, which change with each delivery.
const READ_INTERVAL: Duration = Duration::from_secs(1);

/// A subscriber or a bridge that has a cursor, and that no node runs.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct OwnerlessSubscriber {
    /// Its name.
    pub name: String,
    /// Whether its cursor is in the journal, or on the disk of this node.
    pub each: Each,
    /// The number of events that it has failed to process.
    pub dead_letters: usize,
    /// The number of events that wait behind them.
    pub parked: usize,
}

/// The subscribers with a cursor in the journal that this node lacks, as last read.
#[derive(Debug, Default)]
pub(crate) struct ForeignCursors {
    all: Mutex<Vec<OwnerlessSubscriber>>,
    /// Empty unless the node is balanced.
    overlaps: Mutex<Vec<Overlap>>,
}

impl SubscriberAdmin<'_> {
    pub(crate) async fn ownerless_subscribers(&self) -> Result<Vec<OwnerlessSubscriber>, Fault> {
        let journal = self.commands.node.current_journal().await?;
        let subscriptions = self.subscriptions;
        let is_run = |name: &str| {
            subscriptions.is_run(name, self.commands)
                || subscriptions.recorded_names().any(|it| it == name)
        };
        let mut ownerless = read_others(journal, &is_run).await?;
        subscriptions.add_ownerless_on_disk(&mut ownerless);
        Ok(ownerless)
    }
}

impl ForeignCursors {
    /// Reads the records after each change. `own` are the subscribers of this node.
    pub(crate) async fn follow(
        self: Arc<Self>,
        commands: Arc<Commands>,
        own: Vec<Arc<Subscription>>,
    ) {
        let watch = commands.node.journal.watch_records(PREFIX);
        let is_own = |name: &str| own.iter().any(|own| own.cursor_names().contains(&name));
        loop {
            match read_others(&*commands.node.journal, &is_own).await {
                Ok(others) => {
                    let overlaps = Box::pin(overlaps(&commands, &own, &others)).await;
                    *self.overlaps.lock() = overlaps;
                    *self.all.lock() = others;
                    watch.changed().await;
                }
                // The journal has a finding of its own.
                Err(fault) => {
                    tracing::debug!(target: LOG_TARGET, %fault, "cannot list the cursors of subscribers")
                }
            }
            commands.node.host.sleep(READ_INTERVAL).await;
        }
    }
}

impl Subscriptions {
    /// True if this node or a running balanced node has the subscriber `name`, with `each = "cluster"`.
    pub(crate) fn is_run(&self, name: &str, commands: &Commands) -> bool {
        self.has_cluster_wide(name) || runs_on_balanced_node(commands, name)
    }

    /// The kind, the name and the key of the cursor of each subscriber with `each = "cluster"`.
    pub(crate) fn cursor_keys(&self) -> impl Iterator<Item = (WorkKind, &str, StreamName)> {
        self.cluster_wide().map(|it| {
            let kind = match it.target {
                SubscriptionTarget::Subscriber(_) => WorkKind::Subscriber,
                SubscriptionTarget::Inbox(_) => WorkKind::Inbox,
                SubscriptionTarget::Outbox(_) => WorkKind::Outbox,
            };
            (kind, it.name, RecordKeys::of(it.name).cursor)
        })
    }

    /// Only the leader reports the cursors in the journal: unless nodes are balanced, no other node runs a subscriber.
    pub(crate) fn ownerless_findings(&self, commands: &Commands) -> Vec<Finding> {
        let mut ownerless = self.foreign.all.lock().clone();
        ownerless.retain(|it| commands.node.leads() && !self.is_run(&it.name, commands));
        self.add_ownerless_on_disk(&mut ownerless);
        let mut found = Vec::new();
        for OwnerlessSubscriber { name, each, dead_letters, parked } in &ownerless {
            let (each, state) = match each {
                Each::Cluster => (
                    "cluster",
                    format!(
                        "a cursor, {dead_letters} dead letters and {parked} events behind them, and no node runs it"
                    ),
                ),
                _ => ("node", "a cursor on this node, which does not run it".to_owned()),
            };
            let message = format!(
                "subscriber `{name}` has {state}: run a release that has it with `each = \"{each}\"`, use `subscribers hand-over` to \
                 such a subscriber, or drop its undelivered events with `subscribers remove`; if its module is moving out, \
                 run `imports hand-over` before that"
            );
            let finding = FindingCode::SubscriberWithoutOwner.finding(message);
            found.push(finding.with("subscriber", name).with("each", each));
        }
        for it in &*self.foreign.overlaps.lock() {
            let is_owned = commands.balancer.owns(Workload::Subscriber(&it.own));
            if is_owned && !self.is_run(&it.other, commands) {
                found.push(it.finding());
            }
        }
        found
    }

    fn add_ownerless_on_disk(&self, all: &mut Vec<OwnerlessSubscriber>) {
        for name in self.ownerless_files.as_ref().map(|files| files.names()).unwrap_or_default() {
            all.push(OwnerlessSubscriber { name, each: Each::Node, dead_letters: 0, parked: 0 });
        }
    }
}

async fn overlaps(
    commands: &Commands,
    own: &[Arc<Subscription>],
    others: &[OwnerlessSubscriber],
) -> Vec<Overlap> {
    let mut overlaps = Vec::new();
    for subscription in own {
        // These pause instead.
        if commands.balancer.balance.is_none() || subscription.target.inbox().is_some() {
            continue;
        }
        for other in others {
            let found = Overlap::find(&*commands.node.journal, subscription.name, &other.name);
            // An unreadable record must not hide the other findings.
            overlaps.extend(found.await.ok().flatten());
        }
    }
    overlaps
}

/// The names of all subscribers that have a cursor in the journal.
pub(crate) async fn recorded_subscribers(journal: &dyn Journal) -> Result<Vec<String>, Fault> {
    Ok(read_others(journal, &|_| false).await?.iter().map(|it| it.name.clone()).collect())
}

/// Reads the subscribers with a cursor in the journal, except the `known` ones.
async fn read_others(
    journal: &dyn Journal,
    known: &(dyn Fn(&str) -> bool + Sync),
) -> Result<Vec<OwnerlessSubscriber>, Fault> {
    // A journal without journal time reads no ranges of records.
    let mut others = Vec::new();
    let mut next = journal.time_ms().map(|_| PREFIX.to_owned());
    while let Some(from) = next {
        let page = journal.records(PREFIX, &from, PAGE).await?;
        for (key, _) in page.records {
            let Some(name) = RecordKeys::subscriber_of(&key).filter(|it| !known(it)) else {
                continue;
            };
            let queue = read_queue(journal, &name).await.ok().flatten().unwrap_or_default();
            let dead_letters = queue.failed().count();
            let parked = queue.parked();
            others.push(OwnerlessSubscriber { name, each: Each::Cluster, dead_letters, parked });
        }
        next = page.next;
    }
    Ok(others)
}

pub(crate) fn runs_on_balanced_node(commands: &Commands, name: &str) -> bool {
    commands.balancer.balance.as_ref().is_some_and(|it| it.directory.has_subscriber(name))
}
