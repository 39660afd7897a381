//! One subscriber, outbox or inbox on this node: its options, its status, and the signals that control its task.
//!
//! The task that delivers the events shares the [`Subscription`] with the rest of the node. For example, the task
//! writes the status that operators read, and `subscribers resume` notifies the task when it has paused.

use std::fmt;
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use catga_core::{Each, Event, Layer, Offset, OnFailure, RecordedEvent, StartFrom, Subscriber};
use catga_journal::Watermark;
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::SIGNALLED;
use super::cursors::cursor::Cursor;
use super::dead_letters::queue::DeadLetterQueue;
use super::delivery::methods::Method;
use super::delivery::owner::Owner;
use super::delivery::pause::Skip;
use super::delivery::target::SubscriptionTarget;
use super::delivery::window::Concurrency;
use super::each_node::node_cursor::NodeCursor;
use super::each_node::node_subscriber::NodeSubscriber;
use super::renames::added_events;
use crate::base::race::unless;
use crate::base::supervisor::{Work, WorkKind};
use crate::command::Commands;
use crate::command::lineage::Lineage;
use crate::command::views::Views;
use crate::{SubscriberState, SubscriberStatus};

/// One subscriber, outbox or inbox on this node.
pub(crate) struct Subscription {
    pub(super) name: &'static str,
    /// The stored names of the events that the subscriber takes.
    pub(super) events: &'static [&'static str],
    /// The categories of the streams in which these events are recorded. Empty if the categories are unknown.
    pub(super) categories: &'static [&'static str],
    pub(super) each: Each,
    /// Where the subscriber begins if it has no cursor yet.
    pub(super) from: StartFrom,
    /// Whether later events of a stream wait behind a dead letter of that stream.
    pub(super) on_failure: OnFailure,
    /// The subscriber's own time limit of an attempt, which replaces `limits.attempt_timeout`.
    pub(super) attempt_timeout: Option<Duration>,
    /// None if the subscriber gets one event at a time.
    pub(super) concurrency: Option<Concurrency>,
    pub(super) target: SubscriptionTarget,
    /// The views that the subscriber's service reads. An event is delivered only after they have folded it.
    pub(super) views: Views,
    pub(super) status: Mutex<SubscriberStatus>,
    /// With `each = "node"`, the stored cursors: first that of the subscriber's name, then those of its past names.
    /// They are set before the task starts, unless the node stores no cursors.
    pub(super) node_cursors: OnceLock<Vec<Arc<NodeCursor>>>,
    /// The names and past names of all cluster-wide subscribers of the program. They are set before the task starts.
    pub(super) siblings: OnceLock<Vec<String>>,
    /// The queue of failed events, while this node owns the subscriber. It lets an operator's request find a dead
    /// letter without reading the queue from the journal.
    pub(super) queue: Mutex<Weak<DeadLetterQueue>>,
    /// The restores that have led to the journal. The idempotency keys of deliveries depend on them.
    pub(super) lineage: Mutex<Lineage>,
    /// Notified when an operator resumes the subscriber or skips its event.
    pub(super) resumed: Notify,
    /// Whether an operator can skip an event at the moment, or has asked to.
    pub(super) skip: Mutex<Skip>,
    /// Rises whenever the task must stop delivering. An operator's [pause](super::delivery::interruption) advances it
    /// to the offset of the record of pauses, and a shutdown advances it to [`DRAINING`](super::DRAINING).
    pub(super) interruptions: Watermark,
    /// Counts the requests of operators to retry at once.
    pub(super) wakes: Watermark,
    /// Signalled once the journal has a cursor of the subscriber, or the start of the node need not wait for one.
    pub(super) cursor_recorded: Watermark,
    /// Signalled when the task has ended.
    pub(super) ended: Watermark,
}

impl Subscription {
    /// Creates the subscription of a subscriber with one method. [`add_methods`](Self::add_methods) adds further ones.
    pub(crate) fn new<H: Subscriber, L: Layer>(
        subscriber: H,
        layers: Arc<L>,
        views: Views,
    ) -> Self {
        let target = SubscriptionTarget::Subscriber(vec![Method::new(subscriber, layers)]);
        let events = <H::Event as Event>::NAMES;

        let mut subscription = Self::of(H::NAME, H::EACH, events, target);
        subscription.from = H::FROM;
        subscription.on_failure = H::ON_FAILURE;
        subscription.views = views;
        subscription.categories = H::Event::CATEGORIES;
        subscription.attempt_timeout = H::ATTEMPT_TIMEOUT;
        // The condition is constant, so that a program without a `concurrency` has none of its code.
        if const { H::CONCURRENCY > 1 } {
            subscription.concurrency = Some(Concurrency::new(H::CONCURRENCY));
        }
        subscription
    }

    /// Creates a subscription with the default options.
    pub(super) fn of(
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

    /// Delivers events until the node drains or the journal closes. `head_at_start` is the head of the journal when
    /// the node started.
    pub(super) async fn run(self: Arc<Self>, commands: Arc<Commands>, head_at_start: Offset) {
        let _ended = EndedGuard(&self);
        match self.each {
            Each::Cluster => {
                // The watch never ends. It reports events that an owner with another release passes over.
                let watch = Box::pin(added_events::watch(&self, &commands.node, head_at_start));
                unless(watch, Owner::run(self.clone(), commands.clone(), head_at_start)).await;
            }
            // This is `Each::Node`. The enum is non-exhaustive, but core and runtime always have the same version.
            _ => NodeSubscriber::run(&self, &commands, head_at_start).await,
        }
    }

    /// The names and past names of all cluster-wide subscribers of the program.
    pub(super) fn siblings(&self) -> &[String] {
        self.siblings.get().map_or(&[], Vec::as_slice)
    }

    /// The cursor at which the subscriber begins if it has none yet.
    pub(super) fn beginning(&self, head_at_start: Offset) -> Cursor {
        Cursor::at(match self.from {
            StartFrom::Now => head_at_start,
            StartFrom::Start => Offset::ZERO,
        })
    }

    /// The status that operators see: what the task has written, and how far the subscriber is behind.
    pub(super) fn status(&self, commands: &Commands) -> SubscriberStatus {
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

        // A pause after an error stays visible, even if an operator has paused the subscriber too.
        if self.is_paused_by_operator(commands) && !self.is_paused() {
            status.state = SubscriberState::PausedByOperator;
            status.behind = 0;
        }
        status
    }

    pub(crate) fn name(&self) -> &'static str {
        self.name
    }

    /// True for `each = "cluster"`.
    pub(crate) fn is_cluster_wide(&self) -> bool {
        self.each == Each::Cluster
    }

    /// The handle through which the supervisor watches the deliveries for stalls and outages.
    ///
    /// The intake of an inbox has a separate handle. Otherwise progress with the dead letters of the inbox would hide
    /// that the intake stalls.
    pub(super) fn work(&self, commands: &Commands) -> Work {
        let kind = match self.target {
            SubscriptionTarget::Outbox(_) => WorkKind::Outbox,
            _ => WorkKind::Subscriber,
        };
        commands.node.supervisor.work(kind, self.name)
    }

    /// The incarnation of the journal in which `event` was recorded.
    pub(super) fn origin(&self, event: &RecordedEvent) -> u64 {
        self.lineage.lock().incarnation_of(event.meta.position)
    }
}

impl fmt::Debug for Subscription {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Subscription").field(&*self.status.lock()).finish()
    }
}

/// Signals [`Subscription::ended`] when it is dropped, so that an aborted task signals its end too.
struct EndedGuard<'a>(&'a Subscription);

impl Drop for EndedGuard<'_> {
    fn drop(&mut self) {
        self.0.ended.advance(SIGNALLED);
    }
}
