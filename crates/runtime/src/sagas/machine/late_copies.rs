//! Decides whether a saga gets an event that was copied from another application.
//!
//! Suppose the copy lags while a customer places a second order. The payment of the first order then arrives after the
//! second saga has begun, and must not count for it. So a copy is judged by the time of its original.
//!
//! That compares the clocks of two applications. Where the source's offsets show the order, they overrule the clocks.

use catga_vocabulary::{Fault, Offset, RecordedEvent, Timestamp};

use super::event_wait::EventWait;
use crate::command::jobs::{SKEW_MS, events_at};

/// When an event has happened, in relation to the waiting saga.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Original {
    BeforeCause,
    /// So shortly before the cause that the clocks cannot tell which came first.
    InDoubt,
    /// After the cause, but before the saga's [round](super::rounds).
    BeforeRound,
    /// The event is no copy, or the lag makes no difference.
    AsRecorded,
}

impl EventWait<'_> {
    /// When `event` has happened, which this journal has recorded after the saga's cause.
    pub(super) async fn original_of(&self, event: &RecordedEvent) -> Result<Original, Fault> {
        // An imported event counts from its import, and has a much older time.
        if self.node.copied.source_of(self.stream.category()).is_none() || event.is_imported() {
            return Ok(Original::AsRecorded);
        }
        let began = &self.saga.history.began;
        let round = self.saga.chain();
        let cause_offset = round.as_ref().map(|round| round.chain.offset).or(began.events_from);
        let Some(cause_offset) = cause_offset else { return Ok(Original::AsRecorded) };

        let remote = began.cause.as_ref().and_then(|cause| cause.remote.as_deref());
        let remote_ms = remote.and_then(|remote| remote.since_ms).unwrap_or(u64::MAX);
        let cause_ms = self.time_at(cause_offset)?.min(remote_ms);
        let at_ms = event.meta.at.as_millis();

        if at_ms < cause_ms && !Box::pin(self.surely_follows(cause_offset, event)).await? {
            return Ok(if at_ms + SKEW_MS < cause_ms {
                Original::BeforeCause
            } else if began.is_strict {
                Original::InDoubt
            } else {
                // This run cannot pause, and the release that began it would have delivered the event.
                Original::AsRecorded
            });
        }
        match round {
            Some(round) if cause_offset < round.start && at_ms < self.time_at(round.start)? => {
                Ok(Original::BeforeRound)
            }
            _ => Ok(Original::AsRecorded),
        }
    }

    /// The wall time of the effect at `offset`; zero if that is unknown.
    fn time_at(&self, offset: u64) -> Result<u64, Fault> {
        Ok(self.node.journal.recorded_at(Offset(offset))?.map_or(0, Timestamp::as_millis))
    }

    /// True if offsets show that `event` has happened after the cause, whatever the clocks say.
    async fn surely_follows(
        &self,
        cause_offset: u64,
        event: &RecordedEvent,
    ) -> Result<bool, Fault> {
        // An event from before a hand-over is no copy, although its stream is one now.
        let Some((source, original)) = self.origin_at(event.meta.position.offset.0).await? else {
            return Ok(true);
        };

        let settled = self.saga.history.settled.as_deref();
        let first_answer = settled.and_then(|steps| steps.first_answers.get(&source));
        if first_answer.is_some_and(|answer| original.0 >= *answer) {
            return Ok(true);
        }

        // The copies of one source keep their order.
        let of_cause = self.origin_at(cause_offset).await?;
        Ok(of_cause.is_some_and(|(application, _)| application == source))
    }

    /// If the effect at `offset` is a copy, its application and the offset of the original there.
    async fn origin_at(&self, offset: u64) -> Result<Option<(String, Offset)>, Fault> {
        let events = events_at(&*self.node.journal, Some(offset)).await?;
        Ok(self.node.copied.copied_from.and_then(|copied_from| copied_from(events.last()?)))
    }
}
