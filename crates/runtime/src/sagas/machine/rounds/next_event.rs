//! Finds the next event that a waiting saga may take. It skips the events that other sagas of its chain have received.
//!
//! The [parent module](super) explains the rule. In short:
//!
//! - A *chain* is all work that goes back to one first cause. Each repetition of that work is a *round*.
//! - An event from before a saga's round is *early* for that saga.
//! - A *family* is a saga without a parent, with its descendants.
//! - A *series* is the sagas that one transaction has scheduled for different times.
//! - A *receipt*, in the journal, says that a saga of a later round has received an event.
//! - A *claim*, in memory, says which family was offered an event first.

use catga_core::{Fault, Offset, RecordedEvent};

use super::before_start;
use super::result_search::TakenByOther;
use crate::FindingCode;
use crate::command::sends::{Chain, RemoteCause};
use crate::sagas::machine::event_wait::EventWait;
use crate::sagas::records::event::EventCursor;
use crate::sagas::waits::receipts::{key_of_event, last_key};

impl EventWait<'_> {
    /// The next event for this wait. It searches at least up to the offset `end`.
    pub(crate) async fn next_event(&self, end: Offset) -> Result<Option<RecordedEvent>, Fault> {
        let saga = self.saga;
        let plan = self.plan();
        let journal = &*self.node.journal;
        let claims = &self.event_waits.claims;
        let cause = saga.history.began.cause.as_ref();
        let remote_cause = cause.and_then(|cause| cause.remote.as_deref());
        let round = saga.chain();
        let round_start = round.as_ref().map_or(0, |round| round.start);
        let chain = round.map(|round| round.chain);

        // Search with a clone of this wait, so that its cursor can move.
        let mut wait = self.clone();

        // Look at early events only if the cursor is not past the round's start. It is past once the saga has received
        // an event from within its round.
        if self.cursor.offset <= round_start {
            if let Some(remote_cause) = remote_cause {
                let start = Offset(round_start);
                let earlier = Box::pin(self.event_before_start(remote_cause, start)).await?;
                if earlier.is_some() {
                    return Ok(earlier);
                }
                wait.cursor.offset = round_start;
            }
            // Only a later round has early events: the first round begins with its chain.
            if let Some(chain) = chain
                && chain.offset < round_start
            {
                let last_receipt = last_key(chain, plan);
                let receipt = Box::pin(saga.foreign_receipt(journal, last_receipt)).await?;
                wait.cursor = self.cursor_in_later_round(chain, round_start, receipt);
            }
            if let Some(chain) = chain
                && let Some(cause) = cause.filter(|cause| cause.replaced.is_some())
            {
                Box::pin(self.check_replaced_send(chain, cause)).await?;
            }
        }

        // Up to the offset `unclaimed_upto`, the claims may be incomplete, so receipts must be read. If it is unset,
        // set it now, even if this wait finds nothing. Later events then need no such read.
        claims.unclaimed_upto.lock().get_or_insert(journal.applied().get());

        while let Some(event) = wait.find(end).await? {
            // A saga without a chain competes with no other saga.
            let Some(chain) = chain else { return Ok(Some(event)) };
            wait.cursor = EventCursor::of(&event.meta);

            // If the chain passes through another application, skip an event that a saga there has received, or may
            // have.
            if let Some(remote_cause) = remote_cause
                && (Box::pin(remote_cause.got.has(journal, &event)).await?
                    || self.skips_late_copy(remote_cause, &event))
            {
                continue;
            }

            let is_early = wait.cursor.offset < round_start;
            let applied = journal.applied().get();
            let unclaimed_upto = *claims.unclaimed_upto.lock().get_or_insert(applied);
            let taken = if is_early {
                Box::pin(wait.search_results(chain, &event.name, applied)).await?
            } else if wait.cursor.offset < unclaimed_upto.0 {
                // The saga gets an event of its own round, unless a later round has taken it as an early event.
                let key = key_of_event(chain, plan, wait.cursor.version);
                let receipt = Box::pin(saga.foreign_receipt(journal, key)).await?;
                if receipt.is_some() { TakenByOther::Yes } else { TakenByOther::No }
            } else {
                // Read no receipt for an event this recent. If another saga has taken it, `claim` below finds that out.
                TakenByOther::No
            };

            if matches!(taken, TakenByOther::No) && claims.claim(chain, saga, &event, is_early) {
                if let Some(series) = saga.series() {
                    Box::pin(self.check_series(series, &event)).await?;
                }
                return Ok(Some(event));
            }
            wait.pass_over(chain, round_start, taken);
        }
        Ok(None)
    }

    /// Passes over the event at the cursor, which another saga of `chain` has received, may have received, or has
    /// claimed.
    fn pass_over(&mut self, chain: Chain, round_start: u64, taken: TakenByOther) {
        let is_early = self.cursor.offset < round_start;
        match taken {
            // This is the normal case for the event of an earlier round, so it is no finding.
            TakenByOther::Yes if is_early => {
                self.event_waits.claims.note_taken(chain, self.search_key(), self.cursor);
            }
            // A later round has taken an event of this saga's round, or another saga has won the claim.
            TakenByOther::Yes | TakenByOther::No => {
                self.report_missed("another saga of its chain has asked for it first");
            }
            // Skip all remaining early events, rather than risk taking one that another saga has received.
            TakenByOther::Unknown => {
                self.report_missed("another saga of its chain may have got it long ago");
                self.cursor.offset = round_start;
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
    ///
    /// The skipped event is reported, unless the wait has a name.
    fn skips_late_copy(&self, cause: &RemoteCause, event: &RecordedEvent) -> bool {
        let is_late_copy = cause.precedes_round(event)
            && self.node.copied.source_of(self.stream.category()).is_some();
        if is_late_copy && self.plan().name.is_none() {
            before_start::report_event_in_doubt(self.node, self.saga, event);
        }
        is_late_copy
    }

    /// Reports `event` if another saga of `series` gets it too.
    async fn check_series(&self, series: Chain, event: &RecordedEvent) -> Result<(), Fault> {
        let node = self.node;
        let saga = self.saga;
        let key = key_of_event(series, self.plan(), event.meta.version);

        // Claim the event as if it were early. Such a claim fails whenever another family has claimed the event, which
        // is exactly what this check needs to know.
        let is_early = true;
        let is_shared = !self.event_waits.claims.claim(series, saga, event, is_early)
            || saga.foreign_receipt(&*node.journal, key).await?.is_some();
        if is_shared {
            let message = format!(
                "saga {} gets the same event `{}` of {} as another saga of its series; if each needs an event of its \
                 own, send a command that begins the saga; if they share it, send them at once and let them sleep",
                saga.id, event.name, self.stream
            );
            let finding = FindingCode::SagaEventShared.finding(message);
            node.findings.warn(finding.with("command", &saga.history.began.input.name));
        }
        Ok(())
    }

    /// Logs and reports that the saga has skipped an event which it may need.
    fn report_missed(&self, why: &str) {
        let text = format!(
            "saga {} has passed over an event that it waits for: {why}; check the saga",
            self.saga.id
        );
        tracing::warn!(stream = %self.stream, "{text}");
        self.node.findings.raise(FindingCode::SagaMissedEvents.finding(text));
    }
}
