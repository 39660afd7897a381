use std::collections::BTreeSet;

use catga_core::{Offset, Position, RecordedEvent, StreamName, Timestamp};
use prost::Message;

use crate::{DeadLetter, Finding};

/// The effects that the rows of a table lack: those that have failed, and those that are parked behind them because
/// they share a stream. The table's database stores them with the rows, so the nodes that share it agree on them.
#[derive(Clone, PartialEq, Message)]
pub(super) struct DeadLetters {
    /// The offset of the effect that last changed them.
    #[prost(uint64, tag = "1")]
    pub(super) changed_at: u64,
    /// Oldest first.
    #[prost(message, repeated, tag = "2")]
    pub(super) effects: Vec<HeldEffect>,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct HeldEffect {
    #[prost(uint64, tag = "1")]
    pub(super) offset: u64,
    /// The streams of its events that the table folds.
    #[prost(string, repeated, tag = "2")]
    pub(super) streams: Vec<String>,
    /// None while it is parked.
    #[prost(message, optional, tag = "3")]
    pub(super) failure: Option<FailedEvent>,
}

/// The event at which an effect has failed.
#[derive(Clone, PartialEq, Message)]
pub(super) struct FailedEvent {
    #[prost(uint32, tag = "1")]
    pub(super) index: u32,
    #[prost(string, tag = "2")]
    pub(super) name: String,
    #[prost(string, tag = "3")]
    pub(super) stream: String,
    #[prost(uint32, tag = "4")]
    pub(super) attempts: u32,
    #[prost(string, tag = "5")]
    pub(super) error: String,
    #[prost(uint64, tag = "6")]
    pub(super) at_ms: u64,
}

impl HeldEffect {
    pub(super) fn new(at: Offset, events: &[RecordedEvent], failure: Option<FailedEvent>) -> Self {
        let streams: BTreeSet<_> = events.iter().map(|event| event.meta.stream.as_str()).collect();
        Self { offset: at.0, streams: streams.into_iter().map(str::to_owned).collect(), failure }
    }
}

impl DeadLetters {
    /// The offset before the first effect that the rows lack; none if they lack none.
    pub(super) fn complete_upto(&self) -> Option<Offset> {
        self.effects.first().map(|effect| Offset(effect.offset.saturating_sub(1)))
    }

    /// The numbers of failed and of parked effects.
    pub(super) fn counts(&self) -> (usize, usize) {
        let failed = self.effects.iter().filter(|effect| effect.failure.is_some()).count();
        (failed, self.effects.len() - failed)
    }

    pub(super) fn list(&self, incarnation: u64) -> Vec<DeadLetter> {
        let letter = |effect: &HeldEffect| {
            let failure = effect.failure.as_ref()?;
            let is_behind = |other: &&HeldEffect| {
                other.failure.is_none()
                    && other.streams.iter().any(|it| effect.streams.contains(it))
            };
            Some(DeadLetter {
                event: failure.name.clone(),
                position: Position { incarnation, partition: 0, offset: Offset(effect.offset) },
                index: failure.index,
                stream: StreamName::from_stored(failure.stream.as_str()),
                attempts: failure.attempts,
                error: failure.error.clone(),
                at: Timestamp::from_millis(failure.at_ms),
                parked: self.effects.iter().filter(is_behind).count(),
            })
        };
        self.effects.iter().filter_map(letter).collect()
    }

    pub(super) fn finding(&self, table: &str) -> Option<Finding> {
        let first = self.effects.iter().find_map(|effect| effect.failure.as_ref())?;
        let (failed, parked) = self.counts();
        let message = format!(
            "table `{table}` lacks the rows of its dead letters ({failed}) and of the effects behind them \
             ({parked}); retry or discard them with `letters {table}`. A retry stores its rows after those of later \
             effects: if their order matters, raise the version instead. The first error: {}",
            first.error
        );
        Some(Finding::new("table-dead-letters", message).with("table", table))
    }
}
