//! Records the progress of a cluster-wide subscriber in the journal: its cursor and its queue of failed events. Only
//! the *owner* does so, the node that delivers the subscriber's events.
//!
//! A failed event and the writes of a subscriber's `Tx` are recorded at once, in one effect with the cursor. A cursor
//! that has merely moved is recorded in batches, so a failover may deliver the latest events again.
//!
//! Every effect writes the record of the cursor, on condition that this record is unchanged since the owner last wrote
//! or read it. This *fences* an owner that has been replaced: the journal rejects its effects.
//!
//! A [`Recorder`] is created at the start of an *epoch*, a period in which this node is the owner. It adapts the
//! progress to the running release, since in the last owner's release the subscriber may have taken other events or had
//! other names. It also copies the progress to the status that operators see.

use std::time::Duration;

use catga_engine::Verdict;
use catga_journal::failpoints::Failpoint;
use catga_vocabulary::{
    Context, Fault, FaultCode, Message, NewEvent, Offset, OnFailure, RecordedEvent, Timestamp,
};

use super::cursor::{EventPosition, ProcessedRange};
use super::progress::{SubscriberProgress, read_progress};
use super::records::RecordKeys;
use crate::SubscriberState;
use crate::base::failure_events::{DeliveryFailed, failure_event};
use crate::base::race::race;
use crate::base::work_error::WorkError;
use crate::command::commit::{InternalEffect, Writes};
use crate::command::faults::invalid_effect;
use crate::command::jobs::Cause;
use crate::command::lineage::Lineage;
use crate::subscribers::dead_letters::queue::{FailedEvent, QueueChange};
use crate::subscribers::delivery::outcome::StopReason;
use crate::subscribers::delivery::owner::Owner;
use crate::subscribers::renames::event_names::EventNames;
use crate::subscribers::renames::past_cursors::PastCursors;
use crate::subscribers::{SIGNALLED, is_failure_wanted};

/// The maximum number of processed events before the cursor is recorded. A failover redelivers up to this many. An
/// outbox may repeat more, since it checks this limit only between its calls to the broker.
const BATCH: usize = 64;

/// The maximum delay between processing an event and recording the cursor, unless a delivery takes longer.
const LINGER: Duration = Duration::from_secs(1);

/// The cursor is also recorded once it has passed this many effects that have no event for the subscriber. That limits
/// how many effects a new owner has to read again.
const SKIPPED_MAX: u64 = 65_536;

/// The progress of a subscriber in the memory of its owner, and how much of that progress is recorded.
pub(crate) struct Recorder<'o> {
    pub(crate) owner: &'o Owner,
    pub(crate) progress: SubscriberProgress,
    /// The events that the subscriber takes, and those that it took in earlier releases.
    pub(crate) names: EventNames,
    /// The cursors that are stored under the `past_name`s of the subscriber's methods. Each effect records them too.
    pub(crate) past: PastCursors,
    /// This owner began to deliver at this offset. Up to it, the subscriber may have run under another name.
    pub(crate) idle_until: Offset,
    keys: RecordKeys,
    /// The offset at which the record of the cursor was last written; `None` if the record does not exist. Each effect
    /// has the condition that the record was not written since.
    pub(crate) fence: Option<Offset>,
    /// The offset up to which the recorded cursor reaches.
    recorded_upto: Offset,
    /// The number of events that were processed since the cursor was recorded.
    unrecorded_events: usize,
    /// When to record the cursor at the latest; `None` while no processed event is unrecorded.
    pub(crate) record_at: Option<Duration>,
}

impl<'o> Recorder<'o> {
    /// True if the subscriber takes `event` in any release, or took events of its name at the time when `event` was recorded.
    pub(crate) fn takes(&self, event: &RecordedEvent) -> bool {
        let subscription = &self.owner.subscription;
        subscription.events.contains(&&*event.name)
            || self.names.includes(event)
            || subscription.events_of_all_releases().contains(&&*event.name)
    }

    /// True if `event` is not processed yet, neither under the current name nor under a past name.
    pub(crate) fn is_due(&self, event: &RecordedEvent) -> bool {
        self.progress.is_due(EventPosition::of(event))
            && !self.past.has_passed(&self.owner.subscription, event)
    }

    /// Moves the progress (the cursor and the queue) to `next` after an event is processed, in memory only. `commit`
    /// stores it in the journal later, usually through `record_if_due` or `flush`.
    pub(crate) fn advance(&mut self, next: SubscriberProgress) {
        self.progress = next;
        self.count_processed_event();
    }

    /// Parks `event`, so that it waits behind the failed event of its stream, and notes the range `passed` as
    /// processed. The progress is recorded later.
    pub(crate) fn park(&mut self, event: &RecordedEvent, passed: ProcessedRange) {
        let listed_max = self.owner.commands.node.limits.parked;
        self.progress.park(event.meta.stream.clone(), EventPosition::of(event), listed_max);
        self.progress.cover(passed);
        self.count_processed_event();
    }

    fn count_processed_event(&mut self) {
        self.unrecorded_events += 1;
        self.record_at.get_or_insert(self.owner.host().now().saturating_add(LINGER));
        self.owner.work.advanced();
        self.update_status();
    }

    /// Moves the cursor to `upto`, the end of a page whose events are all processed.
    pub(crate) async fn reach(&mut self, upto: Offset) -> Result<(), StopReason> {
        self.progress.reach(upto);
        self.owner.work.advanced();
        self.update_status();

        if upto.0.saturating_sub(self.recorded_upto.0) >= SKIPPED_MAX {
            self.record().await?;
        }
        Ok(())
    }

    /// Makes `event` a dead letter without attempts left, and records that together with the progress `next`.
    pub(crate) async fn dead_letter(
        &mut self,
        event: &RecordedEvent,
        attempts: u32,
        error: &str,
        next: SubscriberProgress,
    ) -> Result<(), StopReason> {
        let failed =
            FailedEvent::new(event, attempts, &WorkError::plain(error), self.owner.wall_time());
        self.set_aside(event, failed, next).await
    }

    /// Puts `event` into the queue as `failed`, or updates it there, and records that with the progress `next`.
    ///
    /// Both are in one effect. Otherwise a failover could find a cursor that has passed the event, but no dead letter.
    pub(crate) async fn set_aside(
        &mut self,
        event: &RecordedEvent,
        failed: FailedEvent,
        mut next: SubscriberProgress,
    ) -> Result<(), StopReason> {
        let Owner { subscription, commands, work, .. } = self.owner;

        let mut writes = Writes::default();
        if next.queue().makes_dead_letter(&failed) {
            writes.events.extend(Box::pin(self.failure_event(event, &failed)).await?);
            let subscriber = subscription.name;
            let position = event.meta.position;
            let attempts = failed.attempts;
            let error = &*failed.last_error;
            let correlation_id = event.meta.correlation.as_deref();
            tracing::error!(subscriber, %position, attempts, error, correlation_id, "delivery gave up: the event is a dead letter");
        }

        if next.queue().is_empty() {
            // Skip all operators' requests up to now, since they cannot refer to this failure. `requests_upto` is out
            // of date, because the owner reads no requests while the queue is empty.
            next.requests_upto = commands.node.journal.applied().get();
        }

        if Failpoint::DeadLetterAfterCursor.is_active() {
            self.record_with(Writes::default(), next).await?;
            // The sleep gives a simulated run the time to stop the owner between the two effects.
            self.owner.sleep(Duration::from_secs(1)).await?;
            next = self.progress.clone();
        }

        // `on_failure` applies only to dead letters. A deferred event, which is still being retried, always holds back
        // the later events of its stream.
        let parks = failed.is_deferred || subscription.on_failure == OnFailure::Park;
        let stream = event.meta.stream.clone();
        next.change(QueueChange::Failed { stream, parks, event: failed });
        // A failure event belongs to the tenant and the trace of the event that has failed.
        let mut context = Context::default();
        if !writes.events.is_empty() {
            context = self.owner.commands.streams.tenants.with_owner(event).await?.meta.context();
        }
        if self.commit(writes, self.owner.wall_time(), &context, None, next).await?.is_some() {
            return Err(StopReason::Fenced);
        }
        work.advanced();
        Ok(())
    }

    /// The event that tells the program that `event` has become a dead letter. `None` if no subscriber takes it, or if
    /// another failure has led to `event`.
    async fn failure_event(
        &self,
        event: &RecordedEvent,
        failed: &FailedEvent,
    ) -> Result<Option<NewEvent>, Fault> {
        let Owner { subscription, commands, .. } = self.owner;
        if !is_failure_wanted(commands, DeliveryFailed::NAME).await? {
            return Ok(None);
        }
        let delivered = event.into();
        let cause = Cause::of_delivery(self.owner.journal(), subscription.name, &delivered).await?;
        if cause.follows_failure {
            return Ok(None);
        }

        Ok(Some(failure_event(&DeliveryFailed {
            subscriber: subscription.name.to_owned(),
            event: event.name.to_string(),
            stream: event.meta.stream.to_string(),
            position: event.meta.position,
            index: event.meta.index,
            attempts: failed.attempts,
        })))
    }

    /// Why the queue is full, in words for an operator; `None` if it has room for one more event.
    pub(crate) fn full_reason(&self) -> Option<String> {
        let queue = self.progress.queue();
        let limits = &self.owner.commands.node.limits;

        // A subscriber that joins several past names may not park more than `limits.parked` events. Further ones would
        // be stored as ranges, which only say where they begin and end. That would break a rollback: each name then
        // runs on its own again, and would find only its own types of events in such a range.
        if self.past.count() > 0 && queue.parked() >= limits.parked.max(1) {
            let why = "with a `past_name`, only `limits.parked` events can wait behind dead letters; retry or \
                       discard some";
            return Some(why.to_owned());
        }

        if queue.is_full(limits.dead_letters) {
            let count = queue.entries.len().saturating_add(queue.overflowed());
            let name = self.owner.subscription.name;
            return Some(format!(
                "it has {count} dead letters; see `letters list --source {name}`, and retry or discard some"
            ));
        }
        None
    }

    /// Records the progress if [`BATCH`] events are unrecorded, or if the first of them was processed [`LINGER`] ago.
    pub(crate) async fn record_if_due(&mut self) -> Result<(), StopReason> {
        let has_come = |time| self.owner.host().now() >= time;
        if self.unrecorded_events >= BATCH || self.record_at.is_some_and(has_come) {
            self.record().await?;
        }
        Ok(())
    }

    /// Records the progress if any event was processed since it was last recorded.
    pub(crate) async fn flush(&mut self) -> Result<(), StopReason> {
        if self.unrecorded_events > 0 { self.record().await } else { Ok(()) }
    }

    /// Records the progress, even if it has not changed.
    pub(crate) async fn record(&mut self) -> Result<(), StopReason> {
        self.record_with(Writes::default(), self.progress.clone()).await
    }

    /// Commits `writes` together with the progress `next`. The epoch ends if any condition fails.
    pub(crate) async fn record_with(
        &mut self,
        writes: Writes,
        next: SubscriberProgress,
    ) -> Result<(), StopReason> {
        let at = self.owner.wall_time();
        match self.commit(writes, at, &Context::default(), None, next).await? {
            None => Ok(()),
            Some(_conflict) => Err(StopReason::Fenced),
        }
    }

    /// Commits `staged` together with the progress `next`, in one effect with the time `at`, and then adopts `next`.
    ///
    /// If a condition of `staged` fails, nothing changes, and this returns the offset of the conflicting effect. If a
    /// cursor has changed, the epoch ends.
    pub(crate) async fn commit(
        &mut self,
        staged: Writes,
        at: Timestamp,
        context: &Context,
        cause: Option<Cause>,
        mut next: SubscriberProgress,
    ) -> Result<Option<Offset>, StopReason> {
        let commands = &self.owner.commands;
        if !staged.events.is_empty() {
            commands.admission.throttle.wait_in_background(&commands.node).await;
        }
        commands.gate.admit_delivered(&staged.events).await?;

        // Before recording events or conditions, make sure that this release can read all events of the journal.
        // Otherwise the subscriber may have loaded a stream without the events that a newer release has renamed, and
        // have decided on an incomplete state.
        let has_decided = !staged.events.is_empty() || !staged.conditions.is_empty();
        if has_decided && commands.releases.may_be_outdated() {
            Box::pin(commands.releases.confirm_release()).await?;
        }

        let mut writes = self.writes(&mut next);
        writes.append(staged);
        let Writes { events, records, conditions } = writes;
        let effect =
            InternalEffect { at, context, events, records, conditions, directive: None, cause };
        let (id, committed) = commands.committer.commit_internal(effect).await;

        match committed? {
            Verdict::Counted { offset } => {
                self.adopt(offset, next);
                Ok(None)
            }
            Verdict::Duplicate { .. } => Err(StopReason::Fenced),
            // The conditions on the cursors come first: one for each past name, and one for the current name.
            Verdict::Conflict { condition, .. } if condition as usize <= self.past.count() => {
                Err(StopReason::Fenced)
            }
            Verdict::Conflict { at, .. } => Ok(Some(at)),
            Verdict::Invalid(rejection) => Err(invalid_effect(id, None, rejection).into()),
        }
    }

    /// The writes that record the progress `next`. Their only conditions are that the cursors are unchanged.
    pub(crate) fn writes(&self, next: &mut SubscriberProgress) -> Writes {
        let mut writes = self.past.writes(next, &self.keys);
        writes.require(self.keys.cursor.clone(), self.fence);
        writes
    }

    /// Adopts `next` as the progress, after the effect at `offset` has recorded its [writes](Self::writes).
    pub(crate) fn adopt(&mut self, offset: Offset, next: SubscriberProgress) {
        self.fence = Some(offset);
        self.recorded_upto = next.cursor.upto;
        self.progress = next;
        self.unrecorded_events = 0;
        self.record_at = None;
        self.past.adopt(offset);
        self.update_status();
    }

    /// Reads the progress of the subscriber. If it has no cursor yet, records the first one. A subscriber with
    /// `from = "now"` then begins after `head_at_start`, the head of the journal when this node started.
    pub(crate) async fn acquire(
        owner: &'o Owner,
        head_at_start: Offset,
    ) -> Result<Self, StopReason> {
        let Owner { subscription, commands, work, .. } = owner;
        let journal = &*commands.node.journal;

        // This node first applies everything that was acknowledged, which includes the last cursor of the former owner.
        let head = race(owner.stopped(), Box::pin(commands.node.linearizable_head())).await??;
        let is_open = race(owner.stopped(), journal.applied().reach(head.offset)).await?;
        if !is_open {
            return Err(StopReason::JournalClosed);
        }

        // Read the lineage (the list of the journal's restores) again. The copy from the node's start may lack a
        // restore, if this node joined the cluster before that restore was recorded.
        let lineage = Lineage::read(journal).await?;
        *subscription.lineage.lock() = lineage;

        let recorded = loop {
            match read_progress(journal, subscription.name).await {
                // The records are unreadable, perhaps because their version is unknown. Pause, and read them again when
                // an operator resumes the subscriber.
                Err(fault) if fault.code() == FaultCode::Unreadable => {
                    // The node's start waits for this signal. Give it now, so that the pause does not block the start.
                    subscription.cursor_recorded.advance(SIGNALLED);
                    let why = fault.message().to_owned();
                    race(owner.stopped(), subscription.pause(work, why)).await?;
                }
                read => break read?,
            }
        };
        let fence = recorded.as_ref().map(|recorded| recorded.cursor_at);
        let is_first_owner = fence.is_none();
        let progress = recorded.map(|recorded| recorded.progress).unwrap_or_else(|| {
            SubscriberProgress::beginning(subscription.beginning(head_at_start).upto)
        });

        let mut recorder = Self {
            owner,
            recorded_upto: progress.cursor.upto,
            progress,
            names: EventNames::of(subscription),
            past: PastCursors::default(),
            keys: RecordKeys::of(subscription.name),
            idle_until: head.offset,
            fence,
            unrecorded_events: 0,
            record_at: None,
        };

        // Load the cursors of the methods' `past_name`s.
        let stored_names = EventNames::read(journal, subscription.name).await?;
        if let Some(join) = subscription.methods().iter().find_map(|method| method.join) {
            join(&mut recorder, &stored_names).await?;
        }
        // If this release no longer takes some type of event, the events of that type up to `head` are still owed to
        // the subscriber. Keep those types, so that the events are not skipped unnoticed.
        if !is_first_owner {
            recorder.names.inherit(&stored_names, head.offset);
        }

        if is_first_owner || recorder.names != stored_names || recorder.past.count() > 0 {
            let writes = recorder.names.writes(subscription.name);
            match recorder.record_with(writes, recorder.progress.clone()).await {
                Err(StopReason::Fenced) if is_first_owner => {
                    return Err(StopReason::BegunElsewhere);
                }
                recorded => recorded?,
            }
        }
        Ok(recorder)
    }

    /// Shows in the status that this node delivers the events. Also signals that the subscriber's cursor is recorded,
    /// which a starting node waits for.
    pub(crate) fn announce(&self) {
        let subscription = &self.owner.subscription;
        subscription.cursor_recorded.advance(SIGNALLED);

        let mut status = subscription.status.lock();
        status.is_owner = true;
        status.state = SubscriberState::Running;
        // `update_status` takes the same lock.
        drop(status);
        self.update_status();
    }

    /// Copies the cursor and the counts of failed events to the status. Also shares the queue of those events, so that
    /// operators' requests need not read it from the journal.
    fn update_status(&self) {
        let subscription = &self.owner.subscription;
        *subscription.queue.lock() = self.progress.shared_queue();

        let queue = self.progress.queue();
        let dead_letters = queue.dead_letters().saturating_add(queue.overflowed());
        let dead_times = queue.failed().filter(|event| !event.is_deferred).map(|event| event.at);
        let dead_since =
            dead_times.chain(queue.overflows.iter().map(|overflow| overflow.since)).min();
        let can_overflow = queue.overflow_room(&self.owner.commands.node.limits) > 0;
        let staying = queue.entries.iter().filter(|entry| entry.parks || !can_overflow);
        let staying = staying.filter_map(|entry| entry.dead_letter.as_ref());
        let limited_letters = staying.filter(|event| !event.is_deferred).count();
        let parked = queue.parked();
        let deferred = queue.failed().filter(|event| event.is_deferred).count();
        let last_deferred = queue.failed().rfind(|event| event.is_deferred);
        let deferred_error = last_deferred.map(|event| event.last_error.clone());

        let mut status = subscription.status.lock();
        status.cursor = self.progress.cursor.upto;
        status.dead_letters = dead_letters;
        status.limited_letters = limited_letters;
        status.dead_since = dead_since;
        status.parked = parked;
        status.deferred = deferred;
        status.deferred_error = deferred_error;
    }
}
