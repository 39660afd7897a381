//! Delivers recorded events to subscribers, outboxes and inboxes, and keeps how far each has come.
//!
//! In come the events of the journal and the requests of operators. Out go calls of the program's subscribers, the
//! effects that those stage, and a status for each. A [`Subscription`] is one subscriber on this node.
//!
//! With `each = "node"`, a [`NodeSubscriber`] delivers every event, and its cursor is a file. With `each = "cluster"`,
//! the [`Owner`] runs an [epoch](ownership_epoch) while this node owns the subscriber. The epoch has a
//! [recorder](recording) for the cursor and the [dead letters](dead_letter_queue), which are records of the journal, and
//! the [retries] of failed events. With a `concurrency`, it has a [window] of events too.

pub(crate) mod bridges;
pub(crate) mod cursors;
pub(crate) mod dead_letters;
pub(crate) mod delivery;
pub(crate) mod each_node;
pub(crate) mod renames;
mod shutdown;

pub(crate) use self::bridges::inbox::subscriber::is_settled;
pub(crate) use self::cursors::durable_offset::{
    oldest_dead_letter, ownerless_cursors, streams_with_dead_letters,
};
pub use self::cursors::reader::{Delivered, EventReader};
pub use self::dead_letters::admin::DeadLetter;
pub(crate) use self::dead_letters::admin::{CHECKS_MAX, Expected, SubscriberAdmin};
pub(crate) use self::dead_letters::requests::{DeadLetterRequest, own_event};
pub(crate) use self::delivery::ephemeral::TimeLimited;
pub(crate) use self::delivery::interruption::apply_pauses;
pub use self::each_node::cursor_store::CursorStore;
pub use self::renames::ownerless::OwnerlessSubscriber;
pub(crate) use self::renames::ownerless::recorded_subscribers;

use std::fmt;
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use catga_core::{
    Each, Event, Fault, Layer, Offset, OnFailure, RecordedEvent, StartFrom, Subscriber,
};
use catga_host::{Host, Task, timeout};
use catga_journal::{Journal, Watermark};
use parking_lot::Mutex;
use tokio::sync::Notify;

use self::cursors::cursor::Cursor;
use self::dead_letters::queue::DeadLetterQueue;
use self::delivery::interruption;
use self::delivery::methods::Method;
use self::delivery::owner::Owner;
use self::delivery::pause::Skip;
use self::delivery::target::SubscriptionTarget;
use self::delivery::window::Concurrency;
use self::each_node::node_cursor::NodeCursor;
use self::each_node::node_cursors;
use self::each_node::node_cursors::NodeCursors;
use self::each_node::node_subscriber::NodeSubscriber;
use self::renames::added_events;
use self::renames::ownerless::ForeignCursors;
use self::renames::ownerless_files::OwnerlessFiles;
use crate::base::race::unless;
use crate::base::supervisor::{Work, WorkKind};
use crate::command::Commands;
use crate::command::lineage::Lineage;
use crate::command::views::Views;
use crate::{Finding, SubscriberState, SubscriberStatus};

const LOG_TARGET: &str = "catga_runtime::read::subscription";

/// The maximum number of events in one read from the journal.
const PAGE: usize = 128;

/// The maximum number of events between the cursor of an outbox and its last message in flight.
const WINDOW: usize = 256;

/// How long a start waits for the cursors of new subscribers.
const CURSOR_TIMEOUT: Duration = Duration::from_secs(60);

/// The value of a subscription's watermarks once they are signalled.
const SIGNALLED: Offset = Offset(1);

/// The interruptions of a subscription that must stop for good. No journal reaches this offset.
const DRAINING: Offset = Offset(1 << 62);

/// All subscribers to recorded events: cluster-wide ones (`each = "cluster"`), which the leader owns, and
/// node subscribers (`each = "node"`).
#[derive(Debug, Default)]
pub(crate) struct Subscriptions {
    all: Vec<Arc<Subscription>>,
    cursors: NodeCursors,
    foreign: Arc<ForeignCursors>,
    /// None if the node stores no cursors.
    ownerless_files: Option<Arc<OwnerlessFiles>>,
}

pub(crate) struct Subscription {
    name: &'static str,
    events: &'static [&'static str],
    /// The categories of their streams; empty if they are unknown.
    categories: &'static [&'static str],
    each: Each,
    from: StartFrom,
    on_failure: OnFailure,
    /// Replaces `limits.attempt_timeout`.
    attempt_timeout: Option<Duration>,
    /// None if it gets one event at a time.
    concurrency: Option<Concurrency>,
    target: SubscriptionTarget,
    /// The views that its service reads.
    views: Views,
    status: Mutex<SubscriberStatus>,
    /// The stored cursors of a node subscriber: its own, and then those of its past names. Set before it runs, if the
    /// node stores cursors.
    node_cursors: OnceLock<Vec<Arc<NodeCursor>>>,
    /// The names and past names of the cluster-wide subscribers of the program; set before it runs.
    siblings: OnceLock<Vec<String>>,
    /// The queue, while this node owns the subscriber.
    queue: Mutex<Weak<DeadLetterQueue>>,
    lineage: Mutex<Lineage>,
    resumed: Notify,
    skip: Mutex<Skip>,
    /// The offset of the pauses at its last [interruption], until it jumps to [`DRAINING`].
    interruptions: Watermark,
    /// Counts the requests of operators to retry at once.
    wakes: Watermark,
    /// Signalled once the journal has a cursor of the subscriber, or the start need not wait for one.
    cursor_recorded: Watermark,
    /// Signalled when the subscriber has stopped.
    ended: Watermark,
}

impl Subscription {
    pub(crate) fn new<H: Subscriber, L: Layer>(
        subscriber: H,
        layers: Arc<L>,
        views: Views,
    ) -> Self {
        let target = SubscriptionTarget::Subscriber(vec![Method::new(subscriber, layers)]);
        let events = <H::Event as Event>::NAMES;
        let mut this = Self::of(H::NAME, H::EACH, events, target);
        (this.from, this.on_failure, this.views) = (H::FROM, H::ON_FAILURE, views);
        (this.categories, this.attempt_timeout) = (H::Event::CATEGORIES, H::ATTEMPT_TIMEOUT);
        if const { H::CONCURRENCY > 1 } {
            this.concurrency = Some(Concurrency::new(H::CONCURRENCY));
        }
        this
    }

    fn of(
        name: &'static str,
        each: Each,
        events: &'static [&'static str],
        target: SubscriptionTarget,
    ) -> Self {
        Self {
            name,
            events,
            categories: &[],
            each,
            from: StartFrom::Now,
            on_failure: OnFailure::Park,
            attempt_timeout: None,
            concurrency: None,
            target,
            views: Views::default(),
            status: Mutex::new(SubscriberStatus::new(name, each)),
            node_cursors: OnceLock::new(),
            siblings: OnceLock::new(),
            queue: Mutex::default(),
            lineage: Mutex::default(),
            resumed: Notify::new(),
            skip: Mutex::new(Skip::Impossible),
            interruptions: Watermark::default(),
            wakes: Watermark::default(),
            cursor_recorded: Watermark::default(),
            ended: Watermark::default(),
        }
    }

    /// Delivers events until the node drains or the journal closes. `now` is the head of the journal when
    /// the node started.
    async fn run(self: Arc<Self>, commands: Arc<Commands>, now: Offset) {
        let _ended = EndedGuard(&self);
        match self.each {
            Each::Cluster => {
                let watch = Box::pin(added_events::watch(&self, &commands.node, now));
                unless(watch, Owner::run(self.clone(), commands.clone(), now)).await;
            }
            // `Each` is non-exhaustive, but core and runtime have the same version.
            _ => NodeSubscriber::run(&self, &commands, now).await,
        }
    }

    fn siblings(&self) -> &[String] {
        self.siblings.get().map_or(&[], Vec::as_slice)
    }

    /// The cursor of a new subscriber, with the journal at `now`.
    fn beginning(&self, now: Offset) -> Cursor {
        Cursor::at(match self.from {
            StartFrom::Now => now,
            StartFrom::Start => Offset::ZERO,
        })
    }

    fn status(&self, commands: &Commands) -> SubscriberStatus {
        let applied = commands.node.journal.applied().get();
        let mut status = self.status_with_pause();
        status.behind = match &self.target {
            SubscriptionTarget::Inbox(target) => target.monitor.behind(),
            _ if status.is_owner => applied.0.saturating_sub(status.cursor.0),
            _ => 0,
        };
        if let Some(monitor) = self.target.monitor() {
            monitor.add_to(&mut status);
        }
        if self.is_paused_by_operator(commands) && !self.is_paused() {
            (status.state, status.behind) = (SubscriberState::PausedByOperator, 0);
        }
        status
    }

    pub(crate) fn name(&self) -> &'static str {
        self.name
    }

    pub(crate) fn is_cluster_wide(&self) -> bool {
        self.each == Each::Cluster
    }

    /// The supervisor's handle. The intake of an inbox has its own, so that its dead letters hide no stall.
    fn work(&self, commands: &Commands) -> Work {
        let kind = match self.target {
            SubscriptionTarget::Outbox(_) => WorkKind::Outbox,
            _ => WorkKind::Subscriber,
        };
        commands.node.supervisor.work(kind, self.name)
    }

    /// The incarnation in which `event` was recorded.
    fn origin(&self, event: &RecordedEvent) -> u64 {
        self.lineage.lock().incarnation_of(event.meta.position)
    }
}

impl Subscriptions {
    pub(crate) fn push(&mut self, subscription: Subscription) {
        self.all.push(Arc::new(subscription));
    }

    /// The subscription `name` after the `skipped` first ones, until the node starts.
    pub(crate) fn find_mut(&mut self, name: &str, skipped: usize) -> Option<&mut Subscription> {
        self.all[skipped..].iter_mut().find(|it| it.name == name).and_then(Arc::get_mut)
    }

    pub(crate) fn all(&self) -> &[Arc<Subscription>] {
        &self.all
    }

    /// Reads the cursors of node subscribers from `store`, which also gets the new ones. Called before
    /// [`start`](Self::start), with the journal at `now`.
    pub(crate) async fn resume_cursors(
        &mut self,
        host: &Arc<dyn Host>,
        store: &CursorStore,
        (journal, now): (&Arc<dyn Journal>, Offset),
    ) -> Result<(), Fault> {
        let node_subscribers =
            self.all.iter().filter(|subscription| !subscription.is_cluster_wide());
        let names: Vec<_> = node_subscribers.clone().flat_map(|it| it.cursor_names()).collect();
        let ownerless = OwnerlessFiles::find(store, &names)
            .map_err(|error| node_cursors::unreadable(&error))?;
        self.ownerless_files = Some(Arc::new(ownerless));
        self.cursors = NodeCursors::open(node_subscribers, host, store, (journal, now)).await?;
        Ok(())
    }

    /// Spawns the tasks that deliver events, with the journal at `now`.
    pub(crate) fn start(&self, commands: &Arc<Commands>, now: Offset) -> Vec<Task> {
        let host = &commands.node.host;
        let own: Vec<_> = self.recorded_names().map(ToOwned::to_owned).collect();
        let run = |subscription: &Arc<Subscription>| {
            let _ = subscription.siblings.set(own.clone());
            let run = subscription.clone().run(commands.clone(), now);
            host.spawn("subscriber", Box::pin(run))
        };
        let mut tasks: Vec<_> = self.all.iter().map(run).collect();
        let follow =
            self.foreign.clone().follow(commands.clone(), self.cluster_wide().cloned().collect());
        tasks.push(host.spawn("foreign-cursors", Box::pin(follow)));
        let follow = interruption::follow_pauses(commands.clone(), self.all.clone());
        tasks.push(host.spawn("pauses", Box::pin(follow)));
        if !self.cursors.all.is_empty() {
            let run = self.cursors.clone().run(host.clone());
            tasks.push(host.spawn_thread("cursors", Box::pin(run)));
        }
        tasks
    }

    /// The status of each subscriber.
    pub(crate) fn status(&self, commands: &Commands) -> Vec<SubscriberStatus> {
        self.all.iter().map(|subscription| subscription.status(commands)).collect()
    }

    pub(crate) fn warnings(&self) -> Vec<Finding> {
        let mut found = Vec::new();
        for subscription in &self.all {
            found.extend(subscription.status.lock().warnings());
        }
        self.cursors.all.iter().for_each(|cursor| found.extend(cursor.warning()));
        found
    }

    pub(crate) fn resume(&self, name: &str) -> bool {
        let paused = self.get(name).filter(|subscription| subscription.is_paused());
        paused.inspect(|subscription| subscription.resumed.notify_one()).is_some()
    }

    fn get(&self, name: &str) -> Option<&Arc<Subscription>> {
        self.all.iter().find(|subscription| subscription.name == name)
    }

    /// The names of the cluster-wide subscribers.
    pub(crate) fn cluster_wide_names(&self) -> impl Iterator<Item = &str> {
        self.cluster_wide().map(|subscription| subscription.name)
    }

    /// The names of the cursors in the journal that this program moves.
    fn recorded_names(&self) -> impl Iterator<Item = &'static str> {
        self.cluster_wide().flat_map(|it| it.cursor_names())
    }

    pub(crate) fn has_cluster_wide(&self, name: &str) -> bool {
        self.cluster_wide().any(|subscription| subscription.name == name)
    }

    /// Waits until the journal has a cursor of each cluster-wide subscriber that needs one. So a new
    /// subscriber gets the events of all commands that are sent after the start, even if this node fails.
    pub(crate) async fn wait_for_cursors(&self, commands: &Commands) {
        // Without a session, the journal is full and accepts no commands.
        if !commands.ids.has_session() {
            return;
        }
        let recorded = async {
            for subscription in self.cluster_wide() {
                subscription.cursor_recorded.reach(SIGNALLED).await;
            }
        };
        let limit = commands.node.limits.start_wait.min(CURSOR_TIMEOUT);
        if timeout(&*commands.node.host, limit, recorded).await.is_err() {
            tracing::warn!(target: LOG_TARGET, "the cursors of new subscribers are not recorded yet");
        }
    }

    fn cluster_wide(&self) -> impl Iterator<Item = &Arc<Subscription>> + Clone {
        self.all.iter().filter(|subscription| subscription.is_cluster_wide())
    }
}

/// Signals on drop that the subscription delivers no more events.
struct EndedGuard<'a>(&'a Subscription);

impl Drop for EndedGuard<'_> {
    fn drop(&mut self) {
        self.0.ended.advance(SIGNALLED);
    }
}

impl fmt::Debug for Subscription {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Subscription").field(&*self.status.lock()).finish()
    }
}
