//! What a successor takes from its predecessor in a [handover](super::handover).

use std::sync::Arc;

use catga_core::{Fault, Offset, RecordedEvent};
use catga_journal::{Filter, Journal};

use super::event_names::EventNames;
use super::former_names::FormerNames;
use super::turns;
use crate::command::commit::Writes;
use crate::history::search::find_event;
use crate::subscribers::PAGE;
use crate::subscribers::bridges::inbox::subscriber::unlisted_failures;
use crate::subscribers::cursors::cursor::{Cursor, EventPosition, ProcessedRange};
use crate::subscribers::cursors::progress::SubscriberProgress;
use crate::subscribers::cursors::recording::Recorder;
use crate::subscribers::dead_letters::queue::StreamEntry;
use crate::subscribers::delivery::outcome::StopReason;
use crate::subscribers::delivery::owner::Owner;

/// The records of a predecessor.
pub(super) struct Inheritance {
    pub(crate) name: String,
    /// The offset at which its cursor was last written.
    pub(super) cursor_at: Offset,
    pub(crate) progress: SubscriberProgress,
}

impl Inheritance {
    /// The offset up to which the predecessor may have run, if its successor has run at `since`.
    fn ran_until(&self, journal: &dyn Journal, since: Offset) -> Offset {
        if self.cursor_at > since { journal.applied().get() } else { since }
    }

    /// The first event that is owed to the predecessor, that `successor` does not take, and that it `has_passed`.
    pub(super) async fn first_passed_over(
        &self,
        journal: &dyn Journal,
        successor: &str,
        has_passed: &(dyn Fn(EventPosition) -> bool + Sync),
    ) -> Result<Option<RecordedEvent>, Fault> {
        let former = EventNames::read(journal, &self.name).await?;
        let own = EventNames::read(journal, successor).await?;
        let Some(since) = EventNames::recorded_at(journal, successor).await? else {
            return Ok(None);
        };
        let after = self.progress.cursor.upto;
        let until = self.ran_until(journal, since);
        let is_passed_over = |event: &RecordedEvent| {
            let position = EventPosition::of(event);
            let is_owed = position.offset <= until
                && former.includes(event)
                && self.progress.is_due(position);
            is_owed && !own.includes(event) && has_passed(position)
        };
        let range = (after, if own.takes_all_of(&former) { after } else { until });
        Ok(find_event(journal, range, (&Filter::All, PAGE), &is_passed_over).await?.0)
    }

    /// Moves the successor past what the predecessor has processed: the cursor in `next`, or the offsets of an inbox in
    /// the returned writes.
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
        Ok(inbox.offsets_ahead(journal, &self.name, topic.as_ref()).await?.writes)
    }

    /// Merges everything into `next`, and returns the writes that must be recorded with it.
    pub(crate) async fn merge(
        &self,
        recorder: &mut Recorder<'_>,
        next: &mut SubscriberProgress,
    ) -> Result<Writes, StopReason> {
        let owner @ Owner { subscription, commands, .. } = recorder.owner;
        let journal = &*commands.node.journal;
        let successor = subscription.name;
        let since = EventNames::recorded_at(journal, successor).await?.unwrap_or_default();
        let names = EventNames::read(journal, &self.name).await?;
        recorder.names.inherit(&names, self.ran_until(journal, since));
        let mut writes = recorder.names.writes(successor);
        writes.append(self.former_names(recorder).await?.writes(successor));
        // An inbox passes over the failed messages of other inboxes.
        let is_inbox = subscription.target.inbox().is_some();
        let mut inherited = self.progress.queue().clone();
        if is_inbox {
            let unlisted = unlisted_failures(journal, &self.name, self.progress.cursor).await?;
            unlisted.into_iter().for_each(|change| inherited.apply(change));
        }
        for entry in &mut inherited.entries {
            let StreamEntry { stream, dead_letter, parked, .. } = Arc::make_mut(entry);
            let is_missing =
                |it| (is_inbox || !next.has_processed(it)) && !next.queue().contains(stream, it);
            dead_letter.take_if(|event| !is_missing(event.position));
            *parked = parked.filtered(recorder, stream, is_missing).await?;
        }
        next.queue_mut().inherit(inherited);
        writes.append(self.take_position(owner, next).await?);
        Ok(writes)
    }

    /// The failed events of the successor keep its name. What the predecessor may have attempted keeps that one's.
    async fn former_names(&self, recorder: &Recorder<'_>) -> Result<FormerNames, Fault> {
        let Owner { subscription, commands, .. } = recorder.owner;
        let journal = &*commands.node.journal;
        let successor = subscription.name;
        let own = &recorder.progress;
        let mut names = FormerNames::read(journal, successor).await?;
        for end in own.queue().failed().map(|it| Cursor::after(it.position)) {
            names.add(successor, ProcessedRange { after: end.upto, end });
        }
        names.append(FormerNames::read(journal, &self.name).await?);
        let after = self.progress.coverage.began.unwrap_or_default();
        let attempted = turns::attempted_until(recorder, (&self.name, &self.progress)).await?;
        let end = Cursor::at(attempted.max(own.coverage.began).unwrap_or_default());
        let end = self.progress.ranges().iter().fold(end, |end, it| end.max(it.end));
        names.add(&self.name, ProcessedRange { after, end });
        Ok(names)
    }
}
