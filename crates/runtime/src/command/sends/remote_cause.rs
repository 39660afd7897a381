//! A cause as it crosses between applications. Offsets mean nothing in another journal, so it has wall times.
//!
//! Without it, an outage would decide which events a saga gets.

use std::mem::take;

use catga_core::sorted::sort;
use catga_core::{Fault, Offset, RecordedEvent};
use catga_journal::{Filter, Journal};
use prost::Message;

use super::{Cause, GotEvents};
use crate::base::copied_streams::CURSOR_CATEGORY;

/// An event that precedes a cause by less than this may follow it by another clock.
const SKEW_MS: u64 = 1000;

#[derive(Clone, PartialEq, Message)]
pub(crate) struct RemoteCause {
    /// The wall time from which events count; none if the cause is in this journal.
    #[prost(uint64, optional, tag = "1")]
    pub(crate) since_ms: Option<u64>,
    /// The offset of the callee's first answer to the same run. Events count from there, whatever the clocks say.
    #[prost(uint64, optional, tag = "2")]
    answered_at: Option<u64>,
    /// They do not count.
    #[prost(message, required, tag = "3")]
    pub(crate) got: GotEvents,
    /// Set if another saga may have got any event before this time.
    #[prost(uint64, optional, tag = "4")]
    round_ms: Option<u64>,
    /// True if the caller has sent the command before.
    #[prost(bool, tag = "5")]
    is_repeated: bool,
    /// The hashes of the names of the commands and subscribers in the chain; empty unless an event has begun it.
    #[prost(fixed32, repeated, tag = "6")]
    names: Vec<u32>,
    /// The time of the first event by which the chain has reached a subscriber of this application.
    #[prost(uint64, optional, tag = "7")]
    entered_ms: Option<u64>,
}

/// What an event from before the start of a saga means to it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Earlier {
    Counts,
    /// It would count within one application, unless another saga has got it.
    InDoubt,
    TooEarly,
}

/// What a job or a call knows of its cause without a read of the journal.
#[derive(Default)]
pub(crate) struct CauseOfJob {
    pub(crate) cause: Cause,
    /// The wall time of the cause, if that has no event.
    pub(crate) began_ms: u64,
    /// The wall time at which a round would begin, and the effect whose events belong to that round.
    pub(crate) recorded_ms: u64,
    pub(crate) recorded_at: Option<u64>,
    pub(crate) answered_at: Option<u64>,
    /// True if sagas that the cause does not know may have got events.
    pub(crate) is_round: bool,
    pub(crate) is_repeated: bool,
}

impl CauseOfJob {
    pub(crate) async fn to_remote(&self, journal: &dyn Journal) -> Result<RemoteCause, Fault> {
        let cause = &self.cause;
        let former = self.cause.remote.as_deref();
        let first = events_at(journal, cause.earliest()).await?;
        let since_ms = [time_of(&first), former.and_then(|it| it.since_ms)].into_iter().flatten();
        let since_ms = Some(since_ms.fold(self.began_ms, u64::min));
        let mut got = GotEvents::of(journal, cause.linked()).await?;
        former.iter().for_each(|it| got.add(&it.got));
        for delivered in first.iter().filter(|it| cause.is_begun_by(it)) {
            got.add_event(journal, delivered).await?;
        }
        let mut round_ms = former.and_then(|it| it.round_ms);
        if self.is_round || cause.is_round() || got.is_unknown {
            let recorded = events_at(journal, self.recorded_at).await?;
            round_ms = time_of(&recorded).or(Some(self.recorded_ms));
        }
        let mut names = former.map(|it| it.names.clone()).unwrap_or_default();
        names.extend(cause.passed_names());
        sort(&mut names);
        names.dedup();
        Ok(RemoteCause {
            names,
            entered_ms: None,
            since_ms,
            answered_at: self.answered_at,
            got,
            round_ms,
            is_repeated: self.is_repeated,
        })
    }
}

impl RemoteCause {
    /// The cause of what follows the event at `offset`, if that is a copy. Later events may have overtaken it.
    pub(super) async fn of_copy(
        journal: &dyn Journal,
        offset: Offset,
    ) -> Result<Option<Self>, Fault> {
        let events = events_at(journal, Some(offset.0)).await?;
        let is_copy = events.iter().any(|it| it.meta.stream.category() == CURSOR_CATEGORY);
        Ok(is_copy.then(|| Self { since_ms: time_of(&events), ..Self::default() }))
    }

    /// True if the events of its handlers belong to the chain.
    pub(super) fn is_passed_on(&self) -> bool {
        !self.names.is_empty() && !self.is_repeated
    }

    /// A short form, in which no earlier event counts.
    pub(super) fn in_doubt(&self) -> Self {
        let names = self.names.iter().take(1).copied().collect();
        Self { since_ms: self.since_ms, got: GotEvents::unknown(), names, ..Self::default() }
    }

    /// Notes that an event of `at_ms` has passed the chain on to a subscriber.
    pub(super) fn enter(&mut self, at_ms: u64) {
        self.entered_ms.get_or_insert(at_ms);
        if take(&mut self.got.is_unknown) {
            self.round_ms = self.round_ms.max(Some(at_ms));
        }
    }

    /// Begins a round if the chain has had the command or the subscriber with this `hash` in another application.
    pub(super) fn note_name(&mut self, hash: u32) {
        if self.names.contains(&hash) {
            self.round_ms = self.round_ms.max(self.entered_ms);
        }
    }

    /// The cause for the sagas that a handler sends at `now_ms`. No answer says which events its former sagas have got.
    pub(crate) fn for_handler(mut self, now_ms: u64) -> Self {
        if self.is_repeated || self.round_ms.is_some() {
            self.round_ms = Some(now_ms);
        }
        self
    }

    /// Only events from `round_ms` on count, and those since `since_ms` are in doubt.
    pub(super) fn begin_round(&mut self, since_ms: u64, round_ms: u64) {
        self.since_ms = Some(self.since_ms.map_or(since_ms, |it| it.min(since_ms)));
        self.round_ms = Some(round_ms);
    }

    /// True if another saga may have got `event` before this round.
    pub(crate) fn precedes_round(&self, event: &RecordedEvent) -> bool {
        self.round_ms.is_some_and(|it| event.meta.at.as_millis() < it)
    }

    pub(crate) fn judge(&self, event: &RecordedEvent) -> Earlier {
        let at_ms = event.meta.at.as_millis();
        let offset = event.meta.position.offset.0;
        match self.since_ms.is_some_and(|it| at_ms >= it)
            || self.answered_at.is_some_and(|it| offset >= it)
        {
            true if self.precedes_round(event) => Earlier::InDoubt,
            true => Earlier::Counts,
            false if self.since_ms.is_some_and(|it| at_ms + SKEW_MS >= it) => Earlier::InDoubt,
            false => Earlier::TooEarly,
        }
    }
}

/// The events of the effect at `offset`.
async fn events_at(
    journal: &dyn Journal,
    offset: Option<u64>,
) -> Result<Vec<RecordedEvent>, Fault> {
    let Some(offset) = offset.filter(|it| *it > 0).map(Offset) else { return Ok(Vec::new()) };
    let mut events = journal.page(Offset(offset.0 - 1), &Filter::All, 1).await?.events;
    events.retain(|it| it.meta.position.offset == offset);
    Ok(events)
}

fn time_of(events: &[RecordedEvent]) -> Option<u64> {
    events.first().map(|it| it.meta.at.as_millis())
}
