//! Merges the records of a predecessor into those of its successor, in a [handover](super::handover).
//!
//! When the subscriber `mail` (the predecessor) is handed over to `confirmations` (the successor), both may have
//! processed events already. Afterwards an event counts as processed if either of them has processed it.
//! `confirmations` also gets the dead letters of `mail`, the types of events that `mail` took, and the ranges of events
//! whose idempotency keys derive from the name `mail`.
//!
//! This file also checks whether a handover would lose an event.

use std::sync::Arc;

use catga_journal::{Filter, Journal};
use catga_vocabulary::{Fault, Offset, RecordedEvent};

use super::event_names::EventNames;
use super::former_names::FormerNames;
use super::turns;
use crate::command::commit::Writes;
use crate::history::search::find_event;
use crate::subscribers::PAGE;
use crate::subscribers::bridges::inbox::subscriber::pending_dead_letters;
use crate::subscribers::bridges::offsets_ahead;
use crate::subscribers::cursors::cursor::{Cursor, EventPosition, ProcessedRange};
use crate::subscribers::cursors::progress::SubscriberProgress;
use crate::subscribers::cursors::recording::Recorder;
use crate::subscribers::dead_letters::overflow::ALL;
use crate::subscribers::dead_letters::queue::StreamEntry;
use crate::subscribers::delivery::outcome::StopReason;
use crate::subscribers::delivery::owner::Owner;

/// What a predecessor has left in the journal.
pub(super) struct Inheritance {
    /// The name of the predecessor.
    pub(super) name: String,
    /// The offset at which the predecessor's cursor was last written.
    pub(super) cursor_at: Offset,
    /// The predecessor's cursor and dead letters.
    pub(super) progress: SubscriberProgress,
}

impl Inheritance {
    /// The offset up to which the predecessor may have run, given that the successor has run since `successor_since`.
    ///
    /// Usually the successor has replaced the predecessor at that offset. But if the predecessor has written its cursor
    /// later, it may have run until now.
    fn ran_until(&self, journal: &dyn Journal, successor_since: Offset) -> Offset {
        if self.cursor_at > successor_since { journal.applied().get() } else { successor_since }
    }

    /// Finds the first event that a handover to `successor` would lose.
    ///
    /// An event is lost if the predecessor has not delivered it, and the successor's cursor has already skipped it
    /// because the successor does not take its type. `has_passed` says whether the successor has passed a position.
    pub(super) async fn first_passed_over(
        &self,
        journal: &dyn Journal,
        successor: &str,
        has_passed: &(dyn Fn(EventPosition) -> bool + Sync),
    ) -> Result<Option<RecordedEvent>, Fault> {
        let predecessor_events = EventNames::read(journal, &self.name).await?;
        let successor_events = EventNames::read(journal, successor).await?;
        let Some(successor_since) = EventNames::recorded_at(journal, successor).await? else {
            // The successor has never run, so it has skipped nothing.
            return Ok(None);
        };
        if successor_events.takes_all_of(&predecessor_events) {
            return Ok(None);
        }

        let until = self.ran_until(journal, successor_since);
        let is_passed_over = |event: &RecordedEvent| {
            let position = EventPosition::of(event);
            let is_owed = position.offset <= until
                && predecessor_events.includes(event)
                && self.progress.is_due(position);
            is_owed && !successor_events.includes(event) && has_passed(position)
        };
        let after = self.progress.cursor.upto;
        let (found, _) =
            find_event(journal, after, until, &Filter::All, PAGE, &is_passed_over).await?;
        Ok(found)
    }

    /// Moves the subscriber of `owner` past everything that the predecessor has processed.
    ///
    /// This usually changes the cursor in `next`, and returns no writes. An inbox is different: its position is its
    /// offsets in a broker's topic, and the returned writes move these offsets.
    pub(super) async fn take_position(
        &self,
        owner: &Owner,
        next: &mut SubscriberProgress,
    ) -> Result<Writes, Fault> {
        let Some(inbox) = owner.subscription.target.inbox() else {
            next.inherit(&self.progress);
            return Ok(Writes::default());
        };
        let journal = owner.journal();
        let topic = EventNames::read(journal, &self.name).await?.topic;
        offsets_ahead(inbox, journal, &self.name, topic.as_ref()).await
    }

    /// Merges the predecessor into the subscriber of `recorder`, whose new progress is `next`. Returns the writes that
    /// must be committed together with `next`.
    pub(super) async fn merge(
        &self,
        recorder: &mut Recorder<'_>,
        next: &mut SubscriberProgress,
    ) -> Result<Writes, StopReason> {
        let owner @ Owner { subscription, commands, .. } = recorder.owner;
        let journal = &*commands.node.journal;
        let successor = subscription.name;

        let successor_since =
            EventNames::recorded_at(journal, successor).await?.unwrap_or_default();
        let predecessor_events = EventNames::read(journal, &self.name).await?;
        recorder.names.inherit(&predecessor_events, self.ran_until(journal, successor_since));
        let mut writes = recorder.names.writes(successor);
        writes.append(self.merged_former_names(recorder).await?.writes(successor));

        // An inbox records each failed message as an event, and makes it a dead letter when its cursor reaches that
        // event. The predecessor may have failed messages that its cursor never reached. Add their dead letters here:
        // the successor would never do so itself, since an inbox ignores the failed messages of other inboxes.
        let is_inbox = subscription.target.inbox().is_some();
        let mut inherited = self.progress.queue().clone();
        if is_inbox {
            for change in pending_dead_letters(journal, &self.name, self.progress.cursor).await? {
                inherited.apply(change);
            }
        }

        // Drop each inherited dead letter or parked event that the successor has already processed, or has in its own
        // queue.
        for entry in &mut inherited.entries {
            let StreamEntry { stream, dead_letter, parked, .. } = Arc::make_mut(entry);
            let is_needed = |position| {
                let is_processed = !is_inbox && next.has_processed(position);
                !is_processed && !next.queue().contains(stream, position)
            };
            dead_letter.take_if(|letter| !is_needed(letter.position));
            *parked = parked.filtered(recorder, stream, is_needed).await?;
        }
        if !is_inbox && !next.is_at_beginning() {
            for overflow in &mut inherited.overflows {
                for letter in overflow.read(journal, &ALL, usize::MAX).await? {
                    if next.has_processed(letter.event.position) {
                        writes.delete(overflow.key(letter.event.position));
                        overflow.count = overflow.count.saturating_sub(1);
                    }
                }
            }
            inherited.overflows.retain(|overflow| overflow.count > 0);
        }
        next.queue_mut().inherit(inherited);

        // Move the position last, because the loop above needs to know what the successor alone has processed.
        writes.append(self.take_position(owner, next).await?);
        Ok(writes)
    }

    /// Works out which subscriber name each event's idempotency key uses after the handover.
    ///
    /// A failed event of the successor keeps the successor's name. Any other event that the predecessor may have
    /// attempted keeps the predecessor's name. The order of the steps matters, since the first range that is added for
    /// an event decides its name.
    async fn merged_former_names(&self, recorder: &Recorder<'_>) -> Result<FormerNames, Fault> {
        let Owner { subscription, commands, .. } = recorder.owner;
        let journal = &*commands.node.journal;
        let successor = subscription.name;
        let successor_progress = &recorder.progress;

        let mut names = FormerNames::read(journal, successor).await?;
        for failed in successor_progress.queue().failed() {
            let end = Cursor::after(failed.position);
            names.add(successor, ProcessedRange { after: end.upto, end });
        }

        // The predecessor may have had predecessors itself.
        names.append(FormerNames::read(journal, &self.name).await?);

        // Add the range of events that keep the predecessor's name. It ends at the latest of three positions: the
        // predecessor's last possible attempt, its last processed event, and the offset at which the successor began.
        let attempted_until = turns::attempted_until(recorder, &self.name, &self.progress).await?;
        let successor_began = successor_progress.coverage.began;
        let mut end = Cursor::at(attempted_until.max(successor_began).unwrap_or_default());
        for processed in self.progress.ranges() {
            end = end.max(processed.end);
        }
        let after = self.progress.coverage.began.unwrap_or_default();
        names.add(&self.name, ProcessedRange { after, end });
        Ok(names)
    }
}
