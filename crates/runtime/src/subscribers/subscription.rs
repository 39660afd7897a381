//! One subscriber, outbox or inbox on this node: its options, its status, and the signals that control its task.
//!
//! The task that delivers the events shares the [`Subscription`] with the rest of the node. For example, the task
//! writes the status that operators read, and `subscribers resume` wakes a task that has paused.

use std::fmt;
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use catga_journal::Watermark;
use catga_vocabulary::{
    Each, Event, Layer, Offset, OnFailure, RecordedEvent, Retry, StartFrom, Subscriber,
};
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::SIGNALLED;
use super::backlog::Backlog;
use super::bridges::inbox::failed_message::FAILED;
use super::bridges::{InboxTarget, OutboxTarget};
use super::cursors::cursor::Cursor;
use super::dead_letters::queue::DeadLetterQueue;
use super::delivery::methods::Method;
use super::delivery::owner::Owner;
use super::delivery::pause::Skip;
use super::delivery::run::permanent;
use super::delivery::target::{DeliveryError, DeliveryTarget, SubscriptionTarget};
use super::delivery::window::Concurrency;
use super::each_node::node_cursor::NodeCursor;
use super::each_node::node_subscriber::NodeSubscriber;
use super::renames::awaited_events::AllEvents;
use crate::base::context::NodeContext;
use crate::base::supervisor::{Work, WorkKind};
use crate::command::Commands;
use crate::command::lineage::Lineage;
use crate::command::read_models::Views;
use crate::{Inbox, Outbox, People, SubscriberState, SubscriberStatus};

/// One subscriber, outbox or inbox on this node.
pub(crate) struct Subscription {
    pub(super) name: &'static str,
    /// The event types that the subscriber takes, by their stored names, such as `order.placed`.
    pub(super) events: &'static [&'static str],
    /// The event types that the subscriber takes in any release. Set before the task starts.
    pub(super) all_events: OnceLock<AllEvents>,
    /// The former names that the program declares with `renamed_subscriber`. Set before the task starts.
    pub(super) renamed_from: OnceLock<Vec<&'static str>>,
    /// The stream categories in which these events are recorded, such as `order` for `order/7`. Empty if unknown.
    pub(super) categories: &'static [&'static str],
    pub(super) each: Each,
    /// Where the subscriber begins if it has no cursor yet.
    pub(super) from: StartFrom,
    /// Whether later events of a stream wait behind a dead letter of that stream.
    pub(super) on_failure: OnFailure,
    /// The subscriber's own [policy](super::delivery) for retries, which overrides `limits.delivery_attempts`.
    pub(super) retry: Option<Retry>,
    /// The subscriber's own time limit for one attempt, which overrides `limits.attempt_timeout`.
    pub(super) attempt_timeout: Option<Duration>,
    /// `None` if the subscriber gets one event at a time.
    pub(super) concurrency: Option<Concurrency>,
    pub(super) target: SubscriptionTarget,
    /// The views that the subscriber's service reads. An event is delivered only after they have folded it.
    pub(super) views: Views,
    pub(super) status: Mutex<SubscriberStatus>,
    /// The oldest event that waited at the last look.
    pub(super) backlog: Mutex<Backlog>,
    /// With `each = "node"`, the stored cursors: first the one for the subscriber's current name, then one for each
    /// `past_name` (the name of an earlier subscriber whose work it continues). Set before the task starts, unless the
    /// node stores no cursors.
    pub(super) node_cursors: OnceLock<Vec<Arc<NodeCursor>>>,
    /// The names and past names of all cluster-wide subscribers of the program. They are set before the task starts.
    pub(super) siblings: OnceLock<Vec<String>>,
    /// The queue of failed events, while this node is the subscriber's owner (the node that delivers its events). It
    /// lets an operator's request find a dead letter without reading the queue from the journal.
    pub(super) queue: Mutex<Weak<DeadLetterQueue>>,
    /// The journal's history of restores from backups. Deliveries need it to keep their idempotency keys across a
    /// restore.
    pub(super) lineage: Mutex<Lineage>,
    /// Notified when an operator resumes the subscriber or skips its event.
    pub(super) resumed: Notify,
    /// Whether the current event can be skipped, and whether an operator has asked to skip it.
    pub(super) skip: Mutex<Skip>,
    /// Rises whenever the task must stop delivering. An operator's [pause](super::delivery::pause) advances it
    /// to the offset at which the pause was recorded, and a shutdown advances it to [`DRAINING`](super::DRAINING).
    pub(super) interruptions: Watermark,
    /// Counts how often operators have asked to retry at once, without waiting for the backoff.
    pub(super) wakes: Watermark,
    /// Signalled once the subscriber's cursor is in the journal. The node's start waits for this signal. It is
    /// therefore also given if the cursor will not be recorded soon, for example because the subscriber's records are
    /// unreadable.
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
        subscription.retry = H::RETRY;
        subscription.attempt_timeout = H::ATTEMPT_TIMEOUT;
        // The condition is `const`, so that the code for concurrent delivery is left out of a program in which no
        // subscriber has a `concurrency`.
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
            all_events: OnceLock::new(),
            renamed_from: OnceLock::new(),
            categories: &[],
            each,
            from: StartFrom::Now,
            on_failure: OnFailure::Park,
            retry: None,
            attempt_timeout: None,
            concurrency: None,
            target,
            views: Views::default(),
            status: Mutex::new(SubscriberStatus::new(name, each)),
            backlog: Mutex::default(),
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
            Each::Cluster => Owner::run(self.clone(), commands.clone(), head_at_start).await,
            // This is `Each::Node`. The enum is non-exhaustive, but core and runtime always have the same version.
            _ => NodeSubscriber::run(&self, &commands, head_at_start).await,
        }
    }

    /// The names and past names of all cluster-wide subscribers of the program.
    pub(super) fn siblings(&self) -> &[String] {
        self.siblings.get().map_or(&[], Vec::as_slice)
    }

    /// The former names that the program declares with `renamed_subscriber`.
    pub(super) fn renamed_from(&self) -> &[&'static str] {
        self.renamed_from.get().map_or(&[], Vec::as_slice)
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
        if status.is_owner {
            let now_ms = commands.node.host.wall_ms();
            status.backlog_age = self.backlog.lock().age(status.cursor, now_ms);
        }

        if let Some(monitor) = self.target.monitor() {
            monitor.add_to(&mut status);
        }

        // A pause after an error stays visible, even if an operator has paused the subscriber too.
        if commands.pauses.is_held() && !self.is_paused() {
            let error = "the journal is held until `resume`: see the health of the node".to_owned();
            status.state = SubscriberState::Paused { error };
        } else if self.is_paused_by_operator(commands) && !self.is_paused() {
            status.state = SubscriberState::PausedByOperator;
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
    /// An inbox's intake, which consumes the broker's messages, has a separate handle. Otherwise progress with the
    /// inbox's dead letters would hide a stalled intake.
    pub(super) fn work(&self, node: &NodeContext) -> Work {
        let kind = match self.target {
            SubscriptionTarget::Outbox(_) => WorkKind::Outbox,
            _ => WorkKind::Subscriber,
        };
        node.supervisor.work(kind, self.name)
    }

    /// The incarnation of the journal in which `event` was recorded. Each restore from a backup begins a new
    /// incarnation.
    pub(super) fn origin(&self, event: &RecordedEvent) -> u64 {
        self.lineage.lock().incarnation_of(event.meta.position)
    }

    /// Adds the methods of `other`, which has the same name.
    ///
    /// # Errors
    /// If the two differ in an option, or both take the same type of event.
    pub(crate) fn add_methods(&mut self, other: Self) -> Result<(), String> {
        if let Some(option) = self.first_differing_option(&other) {
            return Err(format!(
                "they differ in `{option}`; give each impl block the same options"
            ));
        }

        let (SubscriptionTarget::Subscriber(own), SubscriptionTarget::Subscriber(added)) =
            (&mut self.target, other.target)
        else {
            unreachable!("a service declares no bridge")
        };
        let is_taken = |new: &Method| own.iter().any(|method| method.event_type == new.event_type);
        if added.iter().any(is_taken) {
            return Err(format!("two of them take `{}`", other.events.join("`, `")));
        }
        own.extend(added);

        // The lists are leaked, because a journal `Filter` needs static names. This happens only when the node is
        // built.
        self.events = [self.events, other.events].concat().leak();
        self.categories = match [self.categories, other.categories] {
            // An empty list means that the categories are unknown, which makes the combined list unknown too.
            [[], _] | [_, []] => &[],
            known => known.concat().leak(),
        };
        Ok(())
    }

    /// The name of the first option in which `other` differs from this subscription.
    fn first_differing_option(&self, other: &Self) -> Option<&'static str> {
        let streams = |subscription: &Self| {
            subscription.concurrency.as_ref().map(|concurrency| concurrency.streams)
        };
        let takes_imported =
            |subscription: &Self| subscription.methods().iter().any(|method| method.takes_imported);

        let options = [
            ("each", self.each == other.each),
            ("from", self.from == other.from),
            ("on_failure", self.on_failure == other.on_failure),
            ("retry", self.retry == other.retry),
            ("attempt_timeout", self.attempt_timeout == other.attempt_timeout),
            ("concurrency", streams(self) == streams(other)),
            ("imported_events", takes_imported(self) == takes_imported(other)),
        ];
        options.iter().find(|(_, agrees)| !agrees).map(|(option, _)| *option)
    }

    /// The methods of the subscriber. A bridge has none.
    pub(crate) fn methods(&self) -> &[Method] {
        if let SubscriptionTarget::Subscriber(methods) = &self.target { methods } else { &[] }
    }

    /// The method that takes `event`.
    ///
    /// Returns `None` if no method takes it, which can happen even though the event's name is in `self.events`. For
    /// example, the method's event type may have been renamed, and another type may now use the old name.
    ///
    /// # Errors
    /// If two methods take the event.
    pub(crate) fn target_of(
        &self,
        event: &RecordedEvent,
    ) -> Result<Option<&dyn DeliveryTarget>, DeliveryError> {
        let targets = self.methods().iter().map(|method| &*method.target);
        let mut takers = targets.filter(|target| target.takes(event));
        match (takers.next(), takers.next()) {
            (target, None) => Ok(target),
            _ => Err(permanent(
                "the event is upcast to the types of two methods, which would share one idempotency key; give one of \
                 them a subscriber of its own",
            )),
        }
    }

    /// The option `or_else` of the method that takes `event`, if that method has one.
    pub(super) fn follow_up_of(&self, event: &RecordedEvent) -> Option<&dyn DeliveryTarget> {
        // If two methods take the event, it has reached neither of them.
        self.target_of(event).ok()?;
        self.methods().iter().find(|method| method.target.takes(event))?.follow_up.as_deref()
    }

    /// The past name of the method that takes `event`, if that method has one.
    pub(crate) fn past_name_of(&self, event: &RecordedEvent) -> Option<&'static str> {
        let mut renamed = self.methods().iter().filter(|method| method.past_name.is_some());
        renamed.find(|method| method.target.takes(event))?.past_name
    }

    /// The names under which the subscriber may have a cursor: first its current name, then each past name once.
    pub(crate) fn cursor_names(&self) -> Vec<&'static str> {
        let mut names = vec![self.name];
        for past_name in self.methods().iter().filter_map(|method| method.past_name) {
            if !names.contains(&past_name) {
                names.push(past_name);
            }
        }
        names
    }

    /// Subscribes an outbox to the events that it publishes.
    pub(crate) fn of_outbox(outbox: Outbox, people: People) -> Self {
        let name = outbox.name;
        let from = outbox.from;
        let events = outbox.event_names();
        let target = SubscriptionTarget::Outbox(Box::new(OutboxTarget::new(outbox, people)));
        Self { from, ..Self::of(name, Each::Cluster, events, target) }
    }

    /// An inbox records each failed message as an event. This subscribes the inbox to those events, so that it can make
    /// dead letters of them.
    pub(crate) fn of_inbox(inbox: Inbox) -> Self {
        let name = inbox.name;
        let target = SubscriptionTarget::Inbox(Box::new(InboxTarget::new(inbox)));
        // Use `Pass`, so that a dead letter does not block the later events of its stream: all failed messages of an
        // inbox share one stream.
        Self { on_failure: OnFailure::Pass, ..Self::of(name, Each::Cluster, &[FAILED], target) }
    }

    pub(crate) fn is_inbox(&self) -> bool {
        self.target.inbox().is_some()
    }

    /// True if an outbox, or any method of a subscriber, has the option `imported_events`.
    pub(crate) fn takes_imported_events(&self) -> bool {
        match &self.target {
            SubscriptionTarget::Subscriber(methods) => {
                methods.iter().any(|method| method.takes_imported)
            }
            SubscriptionTarget::Outbox(outbox) => outbox.publishes_imported(),
            SubscriptionTarget::Inbox(_) => false,
        }
    }

    /// The subscriber's own cursor, followed by those of its past names. Empty if the node stores no cursors.
    pub(crate) fn node_cursors(&self) -> &[Arc<NodeCursor>] {
        self.node_cursors.get().map_or(&[], Vec::as_slice)
    }

    /// The cursor under the subscriber's own name. `None` if the node stores no cursors.
    pub(crate) fn own_node_cursor(&self) -> Option<&Arc<NodeCursor>> {
        self.node_cursors().first()
    }

    /// The cursor that tracks the events of a method with this `past_name`: the cursor of the past name if this node
    /// has one, and otherwise the subscriber's own.
    pub(crate) fn node_cursor_of(&self, past_name: Option<&str>) -> Option<&Arc<NodeCursor>> {
        let mut cursors = self.node_cursors().iter();
        cursors.find(|cursor| Some(cursor.key.subscriber) == past_name).or(self.own_node_cursor())
    }

    /// The types that the subscriber takes in this release, and those that wait for another release.
    pub(crate) fn events_of_all_releases(&self) -> &'static [&'static str] {
        self.all_events.get().map_or(self.events, |all| *all.names.lock())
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
