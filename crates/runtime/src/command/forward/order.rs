//! The messages in which a balanced node asks the leader to order an effect.

use std::time::Duration;

use bytes::Bytes;
use catga_core::{NodeName, Offset};
use catga_engine::{Effect, Entry, InvalidEffect, Verdict};
use catga_journal::Committed;

use super::wire::{self, Body, OnConflict, VerdictKind, encode};

/// The maximum size of an order request: the largest entry plus framing.
pub(super) const ORDER_BYTES_MAX: usize = 17 << 20;

/// An effect of a handler that ran on another node.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Order {
    pub(crate) effect: Effect,
    /// The only term in which the leader may commit it.
    pub(crate) term: u64,
    pub(crate) on_conflict: OnConflict,
}

impl Order {
    pub(super) fn encode(self, remaining: Duration) -> Bytes {
        let entry = Entry { effects: vec![self.effect], ..Entry::default() }.encode();
        let order = wire::Order { entry, term: self.term, on_conflict: self.on_conflict.into() };
        encode(Body::Order(order), remaining)
    }

    pub(super) fn read(order: &wire::Order) -> Result<Self, String> {
        let entry = Entry::decode(&order.entry).map_err(|error| error.to_string())?;
        let [effect] = <[Effect; 1]>::try_from(entry.effects)
            .map_err(|effects| format!("it has {} effects, not one", effects.len()))?;
        if effect.directive.is_some() {
            return Err(
                "its effect has a directive, which is not allowed in a handler's effect".to_owned()
            );
        }
        Ok(Self { effect, term: order.term, on_conflict: order.on_conflict() })
    }
}

impl wire::Ordered {
    pub(super) fn new(committed: &Committed, queue_at: Option<&NodeName>) -> Self {
        let (kind, offset, condition) = match committed.verdict {
            Verdict::Counted { offset } => (VerdictKind::Counted, offset.0, 0),
            Verdict::Duplicate { of } => (VerdictKind::Duplicate, of.0, 0),
            Verdict::Conflict { condition, at } => (VerdictKind::Conflict, at.0, condition),
            Verdict::Invalid(InvalidEffect::Expired) => (VerdictKind::Expired, 0, 0),
            Verdict::Invalid(InvalidEffect::PayloadMismatch) => {
                (VerdictKind::PayloadMismatch, 0, 0)
            }
            Verdict::Invalid(InvalidEffect::EngineVersion) => (VerdictKind::EngineVersion, 0, 0),
        };
        let applied = committed.applied.0;
        let queue_at = queue_at.map(ToString::to_string);
        Self { kind: kind.into(), offset, condition, applied, queue_at }
    }

    pub(super) fn read(self) -> Result<(Committed, Option<NodeName>), String> {
        let offset = Offset(self.offset);
        let condition = self.condition;
        let verdict = match self.kind() {
            VerdictKind::Unknown => return Err("its verdict is unknown to this node".to_owned()),
            VerdictKind::Counted => Verdict::Counted { offset },
            VerdictKind::Duplicate => Verdict::Duplicate { of: offset },
            VerdictKind::Conflict => Verdict::Conflict { condition, at: offset },
            VerdictKind::Expired => Verdict::Invalid(InvalidEffect::Expired),
            VerdictKind::PayloadMismatch => Verdict::Invalid(InvalidEffect::PayloadMismatch),
            VerdictKind::EngineVersion => Verdict::Invalid(InvalidEffect::EngineVersion),
        };
        Ok((Committed::new(verdict, Offset(self.applied)), self.queue_at.map(NodeName::new)))
    }
}
