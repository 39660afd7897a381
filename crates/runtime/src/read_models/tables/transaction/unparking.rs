//! Retries or discards a dead letter of a table, and folds the effects that were parked behind it. A *dead letter* is
//! an effect that has failed, and the *parked* effects wait behind it because they share a stream. Both kinds are
//! *held*: their rows are not written yet.
//!
//! This *unparking* builds a new list of held effects. It goes through the formerly held effects, oldest first, and
//! discards each, stores it or holds it again. For example, after a dead letter on the stream `order/7` is discarded,
//! the later effects on `order/7` are stored, while those behind other dead letters stay parked.
//!
//! A held effect is *listed* if it has an entry in the table's list. Once that list is full, most parked effects are
//! *unlisted*, and have to be found in the history.
//!
//! An operator's *request* to retry or discard is itself an event in the journal. Any number of effects may be
//! unlisted, so one request may need several transactions. A full transaction marks the next effect as the *resume
//! point*, and leaves the table's position just before the request. Each transaction goes through these phases:
//!
//! | phase | the effects that it goes through | the phase ends |
//! |---|---|---|
//! | 1 | those that earlier transactions of the same request have held again | at the resume point |
//! | 2 | the listed effects | at the first entry marked `precedes_unlisted` |
//! | 3 | the listed and the unlisted effects, from the history | at the request, or when the transaction is full |
//! | 4 | the listed effects that the history lacks, since they are forgotten | at the end of the list |
//!
//! The first transaction of a request has no phase 1.

use std::collections::BTreeSet;

use catga_vocabulary::{Fault, Offset, RecordedEvent};

use super::{Transaction, is_same_effect, offset_of};
use crate::base::race::yield_now;
use crate::read_models::tables::batch::{BYTES_MAX, EVENTS_MAX};
use crate::read_models::tables::dead_letters::Change;
use crate::read_models::tables::projector::PAGE;
use crate::read_models::tables::requests::Request;
use crate::read_models::tables::unwritten_effect::UnwrittenEffect;

/// Counts the formerly held effects that a transaction has folded, in order to limit the transaction's size.
#[derive(Default)]
pub(super) struct Unparked {
    effects: usize,
    events: usize,
    /// The size of the events' payloads.
    bytes: usize,
}

impl Unparked {
    /// Counts one effect with these `events`.
    fn add(&mut self, events: &[RecordedEvent]) {
        self.effects += 1;
        self.events += events.len();
        self.bytes += events.iter().map(|event| event.payload.len()).sum::<usize>();
    }
}

impl Transaction<'_> {
    /// Handles `request` at the offset `at`. Does nothing if the table does not have the requested dead letter.
    pub(super) async fn handle_request(
        &mut self,
        request: Request,
        at: Offset,
    ) -> Result<(), Fault> {
        let has_dead_letter = self
            .unwritten_lists()
            .iter()
            .any(|list| list.effects().iter().any(|effect| request.is_for(effect)));
        if has_dead_letter {
            self.unpark(Some(request), at).await?;
        }
        Ok(())
    }

    /// Applies `request` at the offset `at`, and folds the effects that then no longer wait. Without a request, this
    /// continues at the resume point of an earlier transaction.
    ///
    /// If the effects do not fit into this transaction, the transaction ends before `at`.
    pub(super) async fn unpark(
        &mut self,
        request: Option<Request>,
        at: Offset,
    ) -> Result<(), Fault> {
        let mut former_list = Vec::new();
        for list in self.unwritten_lists() {
            former_list.extend_from_slice(list.effects());
        }
        self.check_for_forgotten_events(request, at).await?;
        self.change = Change { at: at.0, replaces: true, ..Change::default() };
        let mut listed = former_list.iter().cloned().peekable();
        // The streams of the formerly held effects that have been visited so far. Every later effect on one of these
        // streams was held too.
        let mut former_streams = BTreeSet::new();

        // Phase 1: keep what earlier transactions have held again.
        if request.is_none() {
            while let Some(effect) = listed.next_if(|effect| !effect.resumes_unparking) {
                self.change.added.push(effect);
            }
        }

        // Phase 2: up to the first unlisted effect, the list is complete.
        while let Some(effect) = listed.next_if(|effect| !effect.precedes_unlisted) {
            former_streams.extend(effect.streams.iter().cloned());
            self.reconsider(effect, request, at).await?;
        }

        // Phase 3: from here on the list has gaps, so read the held effects from the history. If phase 2 has used up
        // the list, there are no unlisted effects, and the loop below does not run.
        let mut after = listed.peek().map_or(at, |effect| Offset(effect.offset.saturating_sub(1)));
        let commands = self.commands;
        let journal = &*commands.node.journal;
        let filter = self.fold_runner.table.provenance.filter();
        let may_be_forgotten =
            |effect: &UnwrittenEffect| effect.offset <= journal.forgotten_upto().0;
        while after < at {
            let mut page = commands.releases.page(journal, after, &filter, PAGE).await?;
            page.events.retain(|event| offset_of(event) < at);
            for events in page.events.chunk_by(is_same_effect) {
                let offset = offset_of(&events[0]).0;
                // First handle the listed effects before `offset` that the page has left out because their events are
                // forgotten.
                let is_skipped =
                    |effect: &UnwrittenEffect| effect.offset < offset && may_be_forgotten(effect);
                while let Some(effect) = listed.next_if(is_skipped) {
                    former_streams.extend(effect.streams.iter().cloned());
                    self.reconsider(effect, request, at).await?;
                }

                let entry = listed.next_if(|effect| effect.offset == offset);
                let Some(effect) = formerly_held(events, entry, &mut former_streams) else {
                    continue;
                };
                // Do not end the transaction until it has handled the dead letter that the request names: the next
                // transaction resumes without knowing the request.
                let is_past_request = request.is_none_or(|request| request.effect.0 < offset);
                if self.is_full() && is_past_request {
                    self.change.added.push(effect.into_resume_point(former_streams));
                    for later in listed {
                        self.change.added.push(later);
                    }
                    self.end_before(at);
                    return Ok(());
                }
                self.reconsider(effect, request, at).await?;
            }
            after = page.upto;
            yield_now().await;
        }

        // Phase 4: a listed effect that is left over must be a forgotten one.
        while let Some(effect) = listed.next_if(may_be_forgotten) {
            self.reconsider(effect, request, at).await?;
        }
        match listed.next() {
            Some(UnwrittenEffect { offset, .. }) => {
                Err(Fault::internal(format!("its held effect {offset} is not in the history")))
            }
            None => Ok(()),
        }
    }

    /// Marks the table as incomplete if retention has forgotten events of held effects. The events that `request`
    /// discards do not count.
    ///
    /// A running table keeps retention from forgetting such events, so this happens only if no node has run the table
    /// for a while.
    async fn check_for_forgotten_events(
        &self,
        request: Option<Request>,
        at: Offset,
    ) -> Result<(), Fault> {
        let after =
            self.unwritten_lists().iter().find_map(|list| list.complete_upto()).unwrap_or(at);
        let is_needed = |event: &RecordedEvent| {
            let is_discarded = request
                .is_some_and(|request| request.is_discard && request.effect == offset_of(event));
            self.is_blocked(event.meta.stream.as_str())
                && !is_discarded
                && self.fold_runner.needs(event)
        };
        let journal = &*self.commands.node.journal;
        self.fold_runner.table.provenance.check_page(journal, (after, at), &is_needed).await
    }

    /// True if the transaction has unparked as much as one transaction should.
    ///
    /// Always false if the table has no unlisted effects. Each held effect is then in the stored list, or in the batch
    /// of events that this transaction folds. Both already have a size limit.
    fn is_full(&self) -> bool {
        let Unparked { effects, events, bytes } = self.unparked;
        let effects_max = self.commands.node.limits.parked.max(1);
        self.known.has_unlisted
            && (effects >= effects_max || events >= EVENTS_MAX || bytes >= BYTES_MAX)
    }

    /// Decides about one formerly held `effect`.
    ///
    /// The effect is dropped if `request` discards it. It is folded if `request` retries it, or if it was parked and
    /// none of its streams is held any more. Otherwise, or if the fold fails, it is held again.
    async fn reconsider(
        &mut self,
        mut effect: UnwrittenEffect,
        request: Option<Request>,
        at: Offset,
    ) -> Result<(), Fault> {
        let own_request = request.filter(|request| request.is_for(&effect));
        if own_request.is_some_and(|request| request.is_discard) {
            return Ok(());
        }

        let is_retried = own_request.is_some();
        let is_unblocked = effect.failure.is_none()
            && !effect.streams.iter().any(|stream| self.is_blocked(stream));
        if is_retried || is_unblocked {
            // Read the effect's events. A page never splits an effect, so a limit of one event returns them all. If the
            // effect is forgotten, the page has a later effect instead, which `retain` drops.
            let filter = self.fold_runner.table.provenance.filter();
            let before = Offset(effect.offset.saturating_sub(1));
            let mut events = self.commands.node.journal.page(before, &filter, 1).await?.events;
            events.retain(|event| offset_of(event).0 == effect.offset);

            let earlier_attempts = effect.failure.as_ref().map_or(0, |failure| failure.attempts);
            match self.add_effect(&events, at, earlier_attempts.saturating_add(1)) {
                Ok(()) => {
                    self.unparked.add(&events);
                    return Ok(());
                }
                // Do not count a failed effect towards the transaction's size. The following transactions may retry it
                // again, and if it counted, it alone could fill each of them.
                Err(failure) => effect.failure = Some(failure),
            }
        }
        self.leave_unwritten(effect, at);
        Ok(())
    }
}

/// Given the `events` of one effect read from the history, returns a new entry for that effect, or `None` if the effect
/// was not held.
///
/// The effect was held if it has an `entry` in the former list, or if it is on one of the `former_streams`. Its own
/// streams are then added to that set.
fn formerly_held(
    events: &[RecordedEvent],
    entry: Option<UnwrittenEffect>,
    former_streams: &mut BTreeSet<String>,
) -> Option<UnwrittenEffect> {
    let was_unwritten = entry.is_some()
        || events.iter().any(|event| former_streams.contains(event.meta.stream.as_str()));
    if !was_unwritten {
        return None;
    }

    let entry = entry.unwrap_or_default();
    let effect = UnwrittenEffect::new(offset_of(&events[0]), events, entry.failure);
    former_streams.extend(effect.streams.iter().cloned());
    // Add the old entry's streams too: a resume point also carries the streams of the held effects before it.
    former_streams.extend(entry.streams.iter().cloned());
    Some(effect)
}
