//! Finds the next event that a waiting saga may take. It skips the events that other sagas of its chain have received.
//!
//! The [parent module](super) explains the rule. In short:
//!
//! - A *chain* is all work that goes back to one first cause. Each repetition of that work is a *round*.
//! - An event from before a saga's round is *early* for that saga.
//! - A *family* is a saga without a parent, with its descendants.
//! - A *receipt*, in the journal, says that a saga has received an event.
//! - A *claim*, in memory, says which family was offered an event first.

use catga_vocabulary::{Fault, Offset, RecordedEvent};

use super::before_start::OF_OTHER_APPLICATION;
use super::postponed::POSTPONED;
use super::result_search::TakenByOther;
use crate::command::admission::former_keys;
use crate::command::jobs::{Chain, RemoteCause};
use crate::sagas::machine::event_wait::{EventWait, NextEvent};
use crate::sagas::records::event::{EventCursor, MissedEvents};
use crate::sagas::records::record::Blocker;
use crate::sagas::waits::receipts::{key_of_event, key_of_own_event, last_key};

/// Why a wait may miss an event.
const OF_FORGOTTEN_ROUND: &str =
    "another saga of its chain may have received it before Catga was upgraded";

impl EventWait<'_> {
    /// The next event for this wait. It searches at least up to the offset `end`.
    pub(in crate::sagas::machine) async fn next_event(
        &self,
        end: Offset,
    ) -> Result<NextEvent, Fault> {
        let saga = self.saga;
        let journal = &*self.node.journal;
        let cause = saga.history.began.cause.as_ref();
        let round = saga.chain();
        let round_start = round.as_ref().map_or(0, |round| round.start);
        let chain = round.map(|round| round.chain);

        if !saga.history.accepted_events.is_empty()
            && let Some(event) = Box::pin(self.accepted_event(end)).await?
        {
            return Ok(NextEvent::Found(event));
        }

        // Search with a clone of this wait, so that its cursor can move.
        let mut wait = self.clone();

        // Look at early events only if the cursor is not past the round's start. It is past once the saga has received
        // an event from within its round.
        if self.cursor.offset <= round_start {
            if let Some(remote_cause) = cause.and_then(|cause| cause.remote.as_deref()) {
                let start = Offset(round_start);
                let earlier = Box::pin(self.event_before_start(remote_cause, start)).await?;
                if !matches!(earlier, NextEvent::Absent) {
                    return Ok(earlier);
                }
                wait.cursor.offset = round_start;
            }
            // Only a later round has early events: the first round begins with its chain.
            if let Some(chain) = chain
                && chain.offset < round_start
            {
                let last_receipt = last_key(chain, self.plan());
                let receipt = Box::pin(saga.foreign_receipt(journal, last_receipt)).await?;
                wait.cursor = self.cursor_in_later_round(chain, round_start, receipt);
            }
        }

        // Up to the offset `unclaimed_upto`, the claims may be incomplete, so receipts must be read. If it is unset,
        // set it now, even if this wait finds nothing. Later events then need no such read.
        self.event_waits.claims.unclaimed_upto.lock().get_or_insert(journal.applied().get());

        wait.first_untaken(chain, round_start, end).await
    }

    /// The next event, if an operator has decided that the saga gets it.
    async fn accepted_event(&self, end: Offset) -> Result<Option<RecordedEvent>, Fault> {
        let plan = self.plan();
        let accepted = self.saga.history.accepted_events.get(&plan.cursor_name(&plan.operation));
        let Some(&last) = accepted.filter(|last| **last > self.cursor.version) else {
            return Ok(None);
        };
        Ok(self.find(end).await?.filter(|event| event.meta.version <= last))
    }

    /// The first event after the cursor that no other saga of `chain` has received. It moves the cursor.
    async fn first_untaken(
        &mut self,
        chain: Option<Chain>,
        round_start: u64,
        end: Offset,
    ) -> Result<NextEvent, Fault> {
        let saga = self.saga;
        let journal = &*self.node.journal;
        let claims = &self.event_waits.claims;
        let cause = saga.history.began.cause.as_ref();

        while let Some(event) = self.find(end).await? {
            // A saga without a chain competes with no other saga.
            let Some((chain, cause)) = chain.zip(cause) else { return Ok(NextEvent::Found(event)) };
            self.cursor = EventCursor::of(&event.meta);

            // If the chain passes through another application, skip an event that a saga there has received.
            if let Some(remote_cause) = &cause.remote {
                if Box::pin(remote_cause.got.has(journal, &event)).await? {
                    continue;
                }
                if self.is_late_copy(remote_cause, &event) {
                    match self.may_miss(MissedEvents::only(self.cursor), OF_OTHER_APPLICATION) {
                        Some(blocker) => return Ok(NextEvent::InDoubt(blocker)),
                        None => continue,
                    }
                }
            }

            let is_early = self.cursor.offset < round_start;
            let applied = journal.applied().get();
            let unclaimed_upto = *claims.unclaimed_upto.lock().get_or_insert(applied);
            let taken = if is_early {
                Box::pin(self.check_early_event(chain, &event.name)).await?
            } else if self.cursor.offset < unclaimed_upto.0 {
                // The saga gets an event of its own round, unless a later round has taken it as an early event.
                let key = key_of_event(chain, self.plan(), self.cursor.version);
                let receipt = Box::pin(saga.foreign_receipt(journal, key)).await?;
                if receipt.is_some() { TakenByOther::Yes } else { TakenByOther::No }
            } else {
                // Read no receipt for an event this recent. If another saga has taken it, `claim` below finds that out.
                TakenByOther::No
            };

            let is_untaken = matches!(taken, TakenByOther::No);
            let blocker = if is_untaken
                && cause.is_postponed()
                && let Some(missed) = Box::pin(self.before_postponement(&event)).await?
            {
                self.cursor = missed.last;
                self.may_miss(missed, POSTPONED)
            } else if is_untaken && claims.claim(chain, saga, &event, is_early) {
                return Ok(NextEvent::Found(event));
            } else {
                self.pass_over(chain, round_start, taken)
            };
            if let Some(blocker) = blocker {
                return Ok(NextEvent::InDoubt(blocker));
            }
        }
        Ok(NextEvent::Absent)
    }

    /// Finds out whether another family of `chain` has received the early event at the cursor.
    async fn check_early_event(
        &self,
        chain: Chain,
        event_name: &str,
    ) -> Result<TakenByOther, Fault> {
        let journal = &*self.node.journal;
        let plan = self.plan();
        let version = self.cursor.version;
        for key in [key_of_own_event(chain, plan, version), key_of_event(chain, plan, version)] {
            if self.saga.foreign_receipt(journal, key).await?.is_some() {
                return Ok(TakenByOther::Yes);
            }
        }

        // Earlier releases wrote no receipt for most events.
        let upgraded_at = former_keys::marked_at(journal).await?;
        let upgraded_at = upgraded_at.unwrap_or_else(|| journal.applied().get());
        if self.cursor.offset > upgraded_at.0 {
            return Ok(TakenByOther::No);
        }
        self.search_results(chain, event_name, upgraded_at).await
    }

    /// Passes over the event at the cursor, which another saga of `chain` has received, may have received, or has
    /// claimed. Returns a blocker if this saga may need the event.
    fn pass_over(
        &mut self,
        chain: Chain,
        round_start: u64,
        taken: TakenByOther,
    ) -> Option<Box<Blocker>> {
        let missed = MissedEvents::only(self.cursor);
        let is_early = self.cursor.offset < round_start;
        match taken {
            // This is the normal case for the event of an earlier round.
            TakenByOther::Yes if is_early => {
                self.event_waits.claims.note_taken(chain, self.search_key(), self.cursor);
                None
            }
            // A later round has taken an event of this saga's round, or another saga has won the claim.
            TakenByOther::Yes | TakenByOther::No => {
                self.may_miss(missed, "another saga of its chain has asked for it first")
            }
            // A wait that goes on skips all remaining early events, rather than risk taking one that another saga has
            // received.
            TakenByOther::Unknown => {
                self.cursor.offset = round_start;
                self.may_miss(missed, OF_FORGOTTEN_ROUND)
            }
        }
    }

    /// The cursor at which a saga of a later round begins to search: after the last event that `chain` is known to have
    /// received, or else at the beginning of the chain.
    ///
    /// `receipt` is the last received event according to the journal. The cache `last_taken` may know of a later one.
    fn cursor_in_later_round(
        &self,
        chain: Chain,
        round_start: u64,
        receipt: Option<EventCursor>,
    ) -> EventCursor {
        // Begin after the event that began the chain, which no saga of the chain gets.
        let version = self.cursor.version.max(chain.version_in(self.stream.as_str()));

        let claims = &self.event_waits.claims;
        let cached = claims.last_taken.lock().get(&(chain, self.search_key())).copied();
        let last_taken = receipt.into_iter().chain(cached).max_by_key(|taken| taken.version);

        match last_taken.filter(|taken| taken.version > version) {
            Some(taken) if taken.offset < round_start => taken,
            // The chain is past all early events. The events of the saga's own round are still checked one by one.
            Some(_) => EventCursor { offset: round_start, version },
            None => EventCursor { offset: chain.offset, version },
        }
    }

    /// True if `event` was copied from another application, and the original happened before the saga's round. The copy
    /// may arrive after the round has begun, so its offset does not show that it is early.
    fn is_late_copy(&self, cause: &RemoteCause, event: &RecordedEvent) -> bool {
        cause.precedes_round(event) && self.node.copied.source_of(self.stream.category()).is_some()
    }
}
