//! Records the progress of a subscriber: its cursor and its queue of dead letters.

use std::time::Duration;

use catga_core::{Context, FaultCode, Offset, OnFailure, RecordedEvent, Timestamp};
use catga_engine::Verdict;
use catga_journal::failpoints::Failpoint;

use super::cursor::{EventPosition, ProcessedRange};
use super::progress::{SubscriberProgress, read_progress};
use super::records::RecordKeys;
use crate::SubscriberState;
use crate::base::race::race;
use crate::command::commit::{InternalEffect, Writes};
use crate::command::faults::invalid_effect;
use crate::command::lineage::Lineage;
use crate::command::sends::Cause;
use crate::subscribers::SIGNALLED;
use crate::subscribers::dead_letters::queue::{FailedEvent, QueueChange};
use crate::subscribers::delivery::outcome::StopReason;
use crate::subscribers::delivery::owner::Owner;
use crate::subscribers::renames::event_names::EventNames;
use crate::subscribers::renames::past_cursors::PastCursors;
use crate::subscribers::renames::undeclared_join;

const LOG_TARGET: &str = "catga_runtime::read::subscription::recording";

/// The maximum number of processed events before the cursor is recorded. A failover redelivers up to this many.
const BATCH: usize = 64;

/// The maximum delay between processing an event and recording the cursor, unless a delivery takes longer.
const LINGER: Duration = Duration::from_secs(1);

/// The maximum number of effects without a matching event before the cursor is recorded. A new owner rereads them.
const SKIPPED_MAX: u64 = 65_536;

/// The progress of a subscriber in its owner, and how much of it is recorded.
///
/// Every effect writes the record of the cursor, on condition that it is unchanged. So effects of an owner that has
/// been replaced are rejected.
pub(crate) struct Recorder<'o> {
    pub(crate) owner: &'o Owner,
    pub(crate) progress: SubscriberProgress,
    pub(crate) names: EventNames,
    pub(crate) past: PastCursors,
    /// The head of the journal when this owner began, or last paused for another name.
    pub(crate) idle_until: Offset,
    keys: RecordKeys,
    /// The offset at which the cursor's record was last written; none if it does not exist.
    pub(crate) fence: Option<Offset>,
    /// The offset of the recorded cursor.
    recorded: Offset,
    /// The number of events processed since the cursor was recorded.
    unrecorded: usize,
    /// When to record the cursor at the latest.
    pub(crate) record_at: Option<Duration>,
}

impl<'o> Recorder<'o> {
    /// Waits until this node has applied everything that was acknowledged, and reads the progress. The first owner
    /// records a cursor, with the journal at `now`.
    pub(crate) async fn acquire(owner: &'o Owner, now: Offset) -> Result<Self, StopReason> {
        let Owner { subscription, commands, work, .. } = owner;
        let journal = &*commands.node.journal;
        let head = race(owner.stopped(), Box::pin(commands.node.linearizable_head())).await??;
        if !race(owner.stopped(), journal.applied().reach(head.offset)).await? {
            return Err(StopReason::JournalClosed);
        }
        // This node may have joined before the restore was recorded.
        let lineage = Lineage::read(journal).await?;
        *subscription.lineage.lock() = lineage;
        let (fence, progress) = loop {
            match read_progress(journal, subscription.name).await {
                Err(fault) if fault.code() == FaultCode::Unreadable => {
                    subscription.cursor_recorded.advance(SIGNALLED);
                    race(owner.stopped(), subscription.pause(work, fault.message().to_owned()))
                        .await?;
                }
                read => break read?.unzip(),
            }
        };
        let progress = progress
            .unwrap_or_else(|| SubscriberProgress::beginning(subscription.beginning(now).upto));
        let mut recorder = Self {
            owner,
            recorded: progress.cursor.upto,
            progress,
            names: EventNames::of(subscription),
            past: PastCursors::default(),
            keys: RecordKeys::of(subscription.name),
            idle_until: head.offset,
            fence,
            unrecorded: 0,
            record_at: None,
        };
        let stored = EventNames::read(journal, subscription.name).await?;
        if let Some(join) = subscription.methods().iter().find_map(|it| it.join) {
            join(&mut recorder, &stored).await?;
        }
        if subscription.methods().len() > 1 {
            Box::pin(undeclared_join::check(&mut recorder, &stored)).await?;
        }
        if fence.is_some() {
            recorder.names.inherit(&stored, head.offset);
        }
        if fence.is_none() || recorder.names != stored || recorder.past.count() > 0 {
            let writes = recorder.names.writes(subscription.name);
            match recorder.record_with(writes, recorder.progress.clone()).await {
                Err(StopReason::Fenced) if fence.is_none() => {
                    return Err(StopReason::BegunElsewhere);
                }
                recorded => recorded?,
            }
        }
        Ok(recorder)
    }

    /// True if the subscriber takes `event`, or took it when it was recorded.
    pub(crate) fn takes(&self, event: &RecordedEvent) -> bool {
        self.owner.subscription.events.contains(&&*event.name) || self.names.includes(event)
    }

    /// True unless `event` is processed, also under a past name.
    pub(crate) fn is_due(&self, event: &RecordedEvent) -> bool {
        self.progress.is_due(EventPosition::of(event))
            && !self.past.has_passed(&self.owner.subscription, event)
    }

    /// Shows that this node delivers the events.
    pub(crate) fn announce(&self) {
        self.owner.subscription.cursor_recorded.advance(SIGNALLED);
        let mut status = self.owner.subscription.status.lock();
        (status.is_owner, status.state) = (true, SubscriberState::Running);
        drop(status);
        self.update_status();
    }

    /// Adopts `next` as the progress once an event is processed. It is recorded later.
    pub(crate) fn advance(&mut self, next: SubscriberProgress) {
        self.progress = next;
        self.processed();
    }

    /// Parks `event` behind the failed event of its stream, which completes the range `passed`.
    pub(crate) fn park(&mut self, event: &RecordedEvent, passed: ProcessedRange) {
        let listed_max = self.owner.commands.node.limits.parked;
        self.progress.park(event.meta.stream.clone(), EventPosition::of(event), listed_max);
        self.progress.cover(passed);
        self.processed();
    }

    fn processed(&mut self) {
        self.unrecorded += 1;
        self.record_at.get_or_insert(self.owner.host().now().saturating_add(LINGER));
        self.owner.work.advanced();
        self.update_status();
    }

    /// Moves the cursor to the end of a page whose events are processed.
    pub(crate) async fn reach(&mut self, upto: Offset) -> Result<(), StopReason> {
        self.progress.reach(upto);
        self.owner.work.advanced();
        self.update_status();
        if upto.0.saturating_sub(self.recorded.0) >= SKIPPED_MAX {
            self.record().await?;
        }
        Ok(())
    }

    /// Makes the event a dead letter, and records that together with `next`.
    pub(crate) async fn dead_letter(
        &mut self,
        event: &RecordedEvent,
        (attempts, error): (u32, &str),
        next: SubscriberProgress,
    ) -> Result<(), StopReason> {
        let failed = FailedEvent::new(event, attempts, error, self.owner.wall_time());
        self.set_aside(event, failed, next).await
    }

    /// Puts the event into the queue or updates it there, and records that together with `next`.
    pub(crate) async fn set_aside(
        &mut self,
        event: &RecordedEvent,
        failed: FailedEvent,
        mut next: SubscriberProgress,
    ) -> Result<(), StopReason> {
        let Owner { subscription, commands, work, .. } = self.owner;
        if !failed.is_deferred && next.queue().get(failed.position).is_none_or(|it| it.is_deferred)
        {
            let subscriber = subscription.name;
            let position = event.meta.position;
            let attempts = failed.attempts;
            let error = &*failed.last_error;
            let correlation_id = event.meta.correlation.as_deref();
            tracing::error!(target: LOG_TARGET, subscriber, %position, attempts, error, correlation_id, "delivery gave up: the event is a dead letter");
        }
        if next.queue().is_empty() {
            // Older requests cannot refer to this event.
            next.requests_upto = commands.node.journal.applied().get();
        }
        if Failpoint::DeadLetterAfterCursor.is_active() {
            self.record_with(Writes::default(), next).await?;
            // So that a simulated run has time to stop the owner here.
            self.owner.sleep(Duration::from_secs(1)).await?;
            next = self.progress.clone();
        }
        let parks = failed.is_deferred || subscription.on_failure == OnFailure::Park;
        let stream = event.meta.stream.clone();
        next.change(QueueChange::Failed { stream, parks, event: failed });
        self.record_with(Writes::default(), next).await.inspect(|()| work.advanced())
    }

    /// Why the queue is full; none if it has room for one more event.
    pub(crate) fn full_reason(&self) -> Option<String> {
        let queue = self.progress.queue();
        let limits = &self.owner.commands.node.limits;
        // Further events would form ranges, in which the former release sees only the events of one name.
        if self.past.count() > 0 && queue.parked() >= limits.parked.max(1) {
            let why = "with a `past_name`, only `limits.parked` events can wait behind dead letters; retry or \
                       discard some";
            return Some(why.to_owned());
        }
        let is_full = queue.is_full(limits.dead_letters);
        is_full
            .then(|| format!("it has {} dead letters; retry or discard some", queue.entries.len()))
    }

    pub(crate) async fn record_if_due(&mut self) -> Result<(), StopReason> {
        let is_due = |at| self.owner.host().now() >= at;
        if self.unrecorded >= BATCH || self.record_at.is_some_and(is_due) {
            self.record().await?;
        }
        Ok(())
    }

    /// Records the progress if events were processed since it was recorded.
    pub(crate) async fn flush(&mut self) -> Result<(), StopReason> {
        if self.unrecorded > 0 { self.record().await } else { Ok(()) }
    }

    pub(crate) async fn record(&mut self) -> Result<(), StopReason> {
        self.record_with(Writes::default(), self.progress.clone()).await
    }

    /// Commits `writes` together with `next`. The epoch ends if one of their conditions fails.
    pub(crate) async fn record_with(
        &mut self,
        writes: Writes,
        next: SubscriberProgress,
    ) -> Result<(), StopReason> {
        let caused = (self.owner.wall_time(), &Context::default(), None);
        self.commit(writes, caused, next).await?.map_or(Ok(()), |_| Err(StopReason::Fenced))
    }

    /// Commits `own` together with `next` and adopts it as the progress. Returns the offset of the conflict if a
    /// condition of `own` failed.
    pub(crate) async fn commit(
        &mut self,
        own: Writes,
        (at, context, cause): (Timestamp, &Context, Option<Cause>),
        mut next: SubscriberProgress,
    ) -> Result<Option<Offset>, StopReason> {
        let commands = &self.owner.commands;
        if !own.events.is_empty() {
            commands.admission.throttle.wait_in_background(&commands.node).await;
        }
        commands.gate.admit_delivered(&own.events).await?;
        // The handler may have loaded a stream without its renamed events.
        if !(own.events.is_empty() && own.conditions.is_empty())
            && commands.releases.may_be_outdated()
        {
            Box::pin(commands.releases.confirm_release()).await?;
        }
        let mut writes = self.writes(&mut next);
        writes.append(own);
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
            Verdict::Conflict { condition, .. } if condition as usize <= self.past.count() => {
                Err(StopReason::Fenced)
            }
            Verdict::Conflict { at, .. } => Ok(Some(at)),
            Verdict::Invalid(rejection) => Err(invalid_effect(id, None, rejection).into()),
        }
    }

    /// The writes that record `next`. Their only conditions are that the cursors are unchanged.
    pub(crate) fn writes(&self, next: &mut SubscriberProgress) -> Writes {
        let mut writes = self.past.writes(next, &self.keys);
        writes.require(self.keys.cursor.clone(), self.fence);
        writes
    }

    /// Adopts `next` as the progress, whose [writes](Self::writes) the effect at `offset` has.
    pub(crate) fn adopt(&mut self, offset: Offset, next: SubscriberProgress) {
        (self.fence, self.recorded, self.progress) = (Some(offset), next.cursor.upto, next);
        (self.unrecorded, self.record_at) = (0, None);
        self.past.adopt(offset);
        self.update_status();
    }

    fn update_status(&self) {
        *self.owner.subscription.queue.lock() = self.progress.shared_queue();
        let queue = self.progress.queue();
        let dead_letters = queue.dead_letters();
        let parked = queue.parked();
        let deferred = queue.failed().filter(|event| event.is_deferred);
        let retry_error = queue.failed().rfind(|it| it.is_deferred).map(|it| it.last_error.clone());
        let mut status = self.owner.subscription.status.lock();
        (status.deferred, status.deferred_error) = (deferred.count(), retry_error);
        status.cursor = self.progress.cursor.upto;
        status.dead_since = queue.failed().filter(|it| !it.is_deferred).map(|it| it.at).min();
        (status.dead_letters, status.parked) = (dead_letters, parked);
    }
}
