//! The cause of a job as it crosses to another application. Offsets mean nothing there, so it has wall times.
//!
//! Without it, an outage would decide which events the saga of a job gets.

use catga_core::{Fault, Offset, RecordedEvent, payload_hash};
use catga_journal::{Filter, Journal};
use prost::Message;

use super::Cause;

/// The most types and streams that it lists. With more it is a round.
const GOT_MAX: usize = 64;

#[derive(Clone, PartialEq, Message)]
pub(crate) struct RemoteCause {
    /// The wall time from which events count.
    #[prost(uint64, tag = "1")]
    pub(crate) since_ms: u64,
    /// The offset of the callee's first answer to the same run. Events count from there, whatever the clocks say.
    #[prost(uint64, optional, tag = "2")]
    pub(crate) answered_at: Option<u64>,
    /// The hashes of `EVENT STREAM` of the events that the chain has got. Such events count from `later_ms`.
    #[prost(fixed64, repeated, tag = "3")]
    got: Vec<u64>,
    #[prost(uint64, tag = "4")]
    later_ms: u64,
    /// True if an earlier saga may have got any event. Then all count from `later_ms`.
    #[prost(bool, tag = "5")]
    is_round: bool,
}

/// What an event from before the start of a saga means to it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Earlier {
    Counts,
    /// It would count within one application, unless another saga has got it.
    InDoubt,
    TooEarly,
}

/// What a job knows of its cause without a read of the journal.
#[derive(Default)]
pub(crate) struct CauseOfJob {
    pub(crate) cause: Cause,
    /// The wall times at which its saga has begun, and at which the job was recorded.
    pub(crate) began_ms: u64,
    pub(crate) recorded_ms: u64,
    /// The offset of the last event that its saga has got.
    pub(crate) last_event: Option<u64>,
    pub(crate) answered_at: Option<u64>,
    pub(crate) is_round: bool,
}

impl CauseOfJob {
    pub(crate) async fn to_remote(&self, journal: &dyn Journal) -> Result<RemoteCause, Fault> {
        let (cause, former) = (&self.cause, self.cause.remote.as_deref());
        let first = events_at(journal, cause.earliest()).await?;
        let since_ms = [time_of(&first), former.map(|it| it.since_ms)].into_iter().flatten();
        let since_ms = since_ms.fold(self.began_ms, u64::min);
        let mut got: Vec<_> = cause.linked().map(|name| payload_hash(name.as_bytes())).collect();
        got.extend(former.iter().flat_map(|it| &it.got));
        let later_ms = match time_of(&events_at(journal, self.last_event).await?) {
            Some(at) => at + 1,
            None if got.is_empty() => since_ms + 1,
            None => self.recorded_ms,
        };
        let delivered = first.iter().filter(|it| cause.is_begun_by(it));
        got.extend(
            delivered.map(|it| payload_hash(format!("{} {}", it.name, it.meta.stream).as_bytes())),
        );
        let is_round = self.is_round
            || cause.is_round()
            || former.is_some_and(|it| it.is_round)
            || got.len() > GOT_MAX;
        Ok(match is_round {
            true => RemoteCause {
                since_ms,
                later_ms: self.recorded_ms,
                is_round,
                ..RemoteCause::default()
            },
            false => {
                RemoteCause { since_ms, answered_at: self.answered_at, got, later_ms, is_round }
            }
        })
    }
}

impl RemoteCause {
    /// What `event` means to a wait whose cursor has this `name`.
    pub(crate) fn judge(&self, event: &RecordedEvent, name: &str) -> Earlier {
        let (at_ms, offset) = (event.meta.at.as_millis(), event.meta.position.offset.0);
        let is_since = at_ms >= self.since_ms || self.answered_at.is_some_and(|it| offset >= it);
        match (is_since, self.is_round || self.got.contains(&payload_hash(name.as_bytes()))) {
            (true, false) => Earlier::Counts,
            (true, true) if at_ms >= self.later_ms => Earlier::Counts,
            (true, true) if self.is_round => Earlier::InDoubt,
            _ => Earlier::TooEarly,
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
