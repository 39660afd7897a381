//! Translates a [cause](super::cause), the event or command that has led to a work item, for another application. There
//! the cause decides which events a saga gets from before its own start.
//!
//! Suppose a step of a saga calls another application, and an outage delays that call by an hour. The saga that the
//! call begins must still get the events of that hour. Otherwise the outage would decide which events a saga gets.
//!
//! The offsets of one journal mean nothing in another journal. So a [`RemoteCause`] uses wall times to say from when
//! events *count*, which means that the saga gets them. Where wall times cannot decide, an event is *in doubt*: the
//! saga pauses until an operator decides.
//!
//! A *chain* is a sequence of subscribers, jobs, calls and sagas, each of which leads to the next. A new *round*
//! begins when a chain repeats itself, as with a command that sends itself each month.

use std::mem::take;

use catga_journal::{EventScan, Journal};
use catga_vocabulary::{Fault, Offset, RecordedEvent};
use prost::Message;

use super::cause::Cause;
use super::got_events::GotEvents;
use crate::base::copied_streams::CURSOR_CATEGORY;

/// How much the clocks of two applications are assumed to differ. An event that seems to precede the cause by at most
/// this time may in fact have followed it.
const SKEW_MS: u64 = 1000;

/// A cause as it travels between applications, with a call or with a copied event.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct RemoteCause {
    /// The wall time from which events count; `None` if the cause is in this journal.
    #[prost(uint64, optional, tag = "1")]
    pub(crate) since_ms: Option<u64>,
    /// Set if the callee has already answered an earlier step of the calling saga's current run. This is the offset of
    /// the first such answer, in the callee's journal. The events from that offset on count, whatever the clocks say.
    #[prost(uint64, optional, tag = "2")]
    answered_at: Option<u64>,
    /// The events that the sagas of the chain have already received. These events do not count again.
    #[prost(message, required, tag = "3")]
    pub(crate) got: GotEvents,
    /// The wall time at which the current round began, if the chain has repeated itself. Another saga may have received
    /// any event before this time.
    #[prost(uint64, optional, tag = "4")]
    round_ms: Option<u64>,
    /// True if the caller has sent the command before.
    #[prost(bool, tag = "5")]
    is_repeated: bool,
    /// The hashed names of the chain's commands and subscribers; empty unless an event has begun the chain.
    #[prost(fixed32, repeated, tag = "6")]
    names: Vec<u32>,
    /// When the chain entered this application: the wall time of its first event that was delivered to a subscriber
    /// here.
    #[prost(uint64, optional, tag = "7")]
    entered_ms: Option<u64>,
}

/// Says whether a saga gets an event that was recorded before the saga began.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum EarlierEvent {
    /// The event follows the cause, so the saga gets it.
    Counts,
    /// The saga does not get the event, although it might if the whole chain ran in one application. Either another
    /// saga may have received the event, or it is so close in time to the cause that the clocks cannot tell which came
    /// first.
    InDoubt,
    /// The event precedes the cause.
    TooEarly,
}

/// The input for a [`RemoteCause`]: what a work item or a call knows about its cause without reading the journal.
/// [`to_remote`](Self::to_remote) reads the rest.
#[derive(Default)]
pub(crate) struct CauseOfWork {
    pub(crate) cause: Cause,
    /// The wall time at which the work item began. It serves as the time of the cause unless an earlier time is found.
    pub(crate) began_ms: u64,
    /// The fallback for the start of a new round, as a wall time. Used if `recorded_at` is `None`, or its effect has no
    /// events.
    pub(crate) recorded_ms: u64,
    /// The offset of the effect that has recorded the work item. If a new round must begin and that effect has events,
    /// the round begins at their wall time, so that they count.
    pub(crate) recorded_at: Option<u64>,
    /// See [`RemoteCause::answered_at`].
    pub(crate) answered_at: Option<u64>,
    /// True if sagas may have received events that `cause` does not list. A round must then begin.
    pub(crate) is_round: bool,
    /// True if the caller has sent the command before.
    pub(crate) is_repeated: bool,
}

impl CauseOfWork {
    /// Translates the offsets and versions of the cause into wall times, by reading the events that they name.
    pub(crate) async fn to_remote(&self, journal: &dyn Journal) -> Result<RemoteCause, Fault> {
        let cause = &self.cause;
        // The chain may itself have come from another application.
        let inherited = cause.remote.as_deref();

        // Events count from the earliest time that is known for the chain.
        let first_events = events_at(journal, cause.earliest()).await?;
        let times = [time_of(&first_events), inherited.and_then(|remote| remote.since_ms)];
        let since_ms = times.into_iter().flatten().fold(self.began_ms, u64::min);

        let mut got = GotEvents::of(journal, cause.linked()).await?;
        if let Some(inherited) = inherited {
            got.add(&inherited.got);
        }
        // List the event that began the chain as received. It must not count, and `since_ms` alone would not exclude
        // it.
        for delivered in first_events.iter().filter(|event| cause.is_begun_by(event)) {
            got.add_event(journal, delivered).await?;
        }

        let mut round_ms = inherited.and_then(|remote| remote.round_ms);
        if self.is_round || cause.is_round() || got.is_unknown {
            let recorded = events_at(journal, self.recorded_at).await?;
            round_ms = Some(time_of(&recorded).unwrap_or(self.recorded_ms));
        }

        let mut names = inherited.map(|remote| remote.names.clone()).unwrap_or_default();
        names.extend(cause.passed_names());
        names.sort();
        names.dedup();

        Ok(RemoteCause {
            names,
            entered_ms: None,
            since_ms: Some(since_ms),
            answered_at: self.answered_at,
            got,
            round_ms,
            is_repeated: self.is_repeated,
        })
    }
}

impl RemoteCause {
    /// If the event at `offset` was copied from another application, returns the cause for the work that it triggers.
    /// Otherwise returns `None`.
    ///
    /// A copy arrives late, so events that happened after the original may precede the copy in this journal. Therefore
    /// events count from the wall time of the copied event, and not only from its offset.
    pub(super) async fn of_copy(
        journal: &dyn Journal,
        offset: Offset,
    ) -> Result<Option<Self>, Fault> {
        let events = events_at(journal, Some(offset.0)).await?;
        // An effect that copies events also advances the importer's cursor, which is an event in a stream of
        // `CURSOR_CATEGORY`. That event tells a copy from an ordinary effect.
        let is_copy = events.iter().any(|event| event.meta.stream.category() == CURSOR_CATEGORY);
        Ok(is_copy.then(|| Self { since_ms: time_of(&events), ..Self::default() }))
    }

    /// True if the events that a handler records under this cause continue the chain. Otherwise they begin a new chain.
    pub(super) fn is_passed_on(&self) -> bool {
        !self.names.is_empty() && !self.is_repeated
    }

    /// A short form for a cause that is too large to record. It marks the received events as unknown, so a saga with
    /// this cause gets no earlier event.
    pub(super) fn in_doubt(&self) -> Self {
        // Keep one name, since `is_passed_on` is false without names.
        let names = self.names.iter().take(1).copied().collect();
        Self { since_ms: self.since_ms, got: GotEvents::unknown(), names, ..Self::default() }
    }

    /// Notes that a subscriber of this application handles an event of the chain. `at_ms` is the event's wall time.
    ///
    /// If it is unknown which events the earlier sagas have received, a round begins at that event.
    pub(super) fn enter(&mut self, at_ms: u64) {
        self.entered_ms.get_or_insert(at_ms);
        if take(&mut self.got.is_unknown) {
            self.round_ms = self.round_ms.max(Some(at_ms));
        }
    }

    /// Notes that the chain has reached the command or the subscriber whose name has `hash`.
    ///
    /// If that name was already in the chain when it arrived from the other application, the chain repeats itself. A
    /// round then begins at `entered_ms`.
    pub(super) fn note_name(&mut self, hash: u32) {
        if self.names.contains(&hash) {
            self.round_ms = self.round_ms.max(self.entered_ms);
        }
    }

    /// Adapts the cause of a call that goes to an ordinary handler rather than a saga. That handler runs at `now_ms`,
    /// and may begin sagas by its jobs.
    ///
    /// A round begins at `now_ms` if the handler may have run for this chain before. The sagas of that earlier run may
    /// have received events, and a handler's answer does not list them.
    pub(crate) fn for_handler(mut self, now_ms: u64) -> Self {
        if self.is_repeated || self.round_ms.is_some() {
            self.round_ms = Some(now_ms);
        }
        self
    }

    /// Begins a round: only the events from `round_ms` on count, and the earlier events since `since_ms` are in doubt.
    pub(super) fn begin_round(&mut self, since_ms: u64, round_ms: u64) {
        self.since_ms = Some(self.since_ms.map_or(since_ms, |known_ms| known_ms.min(since_ms)));
        self.round_ms = Some(round_ms);
    }

    /// True if `event` precedes the current round, so that another saga may have received it.
    pub(crate) fn precedes_round(&self, event: &RecordedEvent) -> bool {
        self.round_ms.is_some_and(|round_ms| event.meta.at.as_millis() < round_ms)
    }

    /// Decides whether a saga with this cause gets `event`, which was recorded before the saga began. Only the event's
    /// wall time and offset are considered.
    ///
    /// The caller must also check that the event is not in [`got`](Self::got).
    pub(crate) fn judge(&self, event: &RecordedEvent) -> EarlierEvent {
        let at_ms = event.meta.at.as_millis();
        let offset = event.meta.position.offset.0;
        let follows_cause = self.since_ms.is_some_and(|since_ms| at_ms >= since_ms)
            || self.answered_at.is_some_and(|answered_at| offset >= answered_at);
        if follows_cause {
            return if self.precedes_round(event) {
                EarlierEvent::InDoubt
            } else {
                EarlierEvent::Counts
            };
        }

        let is_within_skew = self.since_ms.is_some_and(|since_ms| at_ms + SKEW_MS >= since_ms);
        if is_within_skew { EarlierEvent::InDoubt } else { EarlierEvent::TooEarly }
    }
}

/// Reads the events of the effect at `offset`. Without an offset, there are none.
async fn events_at(
    journal: &dyn Journal,
    offset: Option<u64>,
) -> Result<Vec<RecordedEvent>, Fault> {
    let offset = match offset {
        Some(offset) if offset > 0 => Offset(offset),
        _ => return Ok(Vec::new()),
    };
    // With an index, the scan reads only this effect. A page would search on if the effect has no events, through as
    // many as 16,000 later effects for each job of a backlog.
    let mut scan = EventScan::default();
    scan.at = Offset(offset.0 - 1);
    scan.index = Some(0);
    let mut events = journal.scan(&mut scan, u32::MAX as usize).await?;
    // A custom `Journal` may read a whole page nevertheless.
    events.retain(|event| event.meta.position.offset == offset);
    Ok(events)
}

/// The wall time of the `events` of one effect.
fn time_of(events: &[RecordedEvent]) -> Option<u64> {
    events.first().map(|event| event.meta.at.as_millis())
}
