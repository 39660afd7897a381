//! The request in which a balanced follower asks the leader to order an effect, and the leader's response.
//!
//! To *order* an effect is to give it a place in the log. A *balanced* follower runs the handler itself, and needs the
//! leader only for this step.

use std::time::Duration;

use bytes::Bytes;
use catga_engine::{Effect, Entry, InvalidEffect, Verdict};
use catga_journal::Committed;
use catga_vocabulary::{NodeName, Offset};

use super::wire::{self, Body, OnConflict, VerdictKind, encode};

/// The maximum size of an encoded [`Order`]: the largest entry of the log, plus framing.
pub(super) const ORDER_BYTES_MAX: usize = 17 << 20;

/// An effect that a balanced follower has made, and that the leader is to commit.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Order {
    pub(crate) effect: Effect,
    /// The only term in which the leader may commit the effect.
    pub(crate) term: u64,
    pub(crate) on_conflict: OnConflict,
}

/// The leader's response to an [`Order`].
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct OrderVerdict {
    pub(crate) committed: Committed,
    /// After a conflict: the node to which the sender must forward the command, so that it waits in the stream's queue
    /// there. `None` if the sender should rerun the command itself.
    pub(crate) queue_at: Option<NodeName>,
}

impl Order {
    /// Encodes the request. `remaining` is the time until the deadline.
    pub(super) fn encode(self, remaining: Duration) -> Bytes {
        let entry = Entry { effects: vec![self.effect], ..Entry::default() }.encode();
        let order = wire::Order { entry, term: self.term, on_conflict: self.on_conflict.into() };
        encode(Body::Order(order), remaining)
    }

    /// Converts the protobuf message of a request.
    ///
    /// # Errors
    /// Why the message is malformed.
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

impl OrderVerdict {
    /// Converts the verdict to its protobuf message. A field that the kind of verdict does not use is zero.
    pub(super) fn to_wire(&self) -> wire::Ordered {
        let (kind, offset, condition) = match self.committed.verdict {
            Verdict::Counted { offset } => (VerdictKind::Counted, offset.0, 0),
            Verdict::Duplicate { of } => (VerdictKind::Duplicate, of.0, 0),
            Verdict::Conflict { condition, at } => (VerdictKind::Conflict, at.0, condition),
            Verdict::Invalid(InvalidEffect::Expired) => (VerdictKind::Expired, 0, 0),
            Verdict::Invalid(InvalidEffect::PayloadMismatch) => {
                (VerdictKind::PayloadMismatch, 0, 0)
            }
            Verdict::Invalid(InvalidEffect::EngineVersion) => (VerdictKind::EngineVersion, 0, 0),
        };
        wire::Ordered {
            kind: kind.into(),
            offset,
            condition,
            applied: self.committed.applied.0,
            queue_at: self.queue_at.as_ref().map(ToString::to_string),
        }
    }

    /// Converts the protobuf message of a response.
    ///
    /// # Errors
    /// If the kind of the verdict is unknown.
    pub(super) fn read(ordered: wire::Ordered) -> Result<Self, String> {
        let offset = Offset(ordered.offset);
        let condition = ordered.condition;
        let verdict = match ordered.kind() {
            VerdictKind::Unknown => return Err("its verdict is unknown to this node".to_owned()),
            VerdictKind::Counted => Verdict::Counted { offset },
            VerdictKind::Duplicate => Verdict::Duplicate { of: offset },
            VerdictKind::Conflict => Verdict::Conflict { condition, at: offset },
            VerdictKind::Expired => Verdict::Invalid(InvalidEffect::Expired),
            VerdictKind::PayloadMismatch => Verdict::Invalid(InvalidEffect::PayloadMismatch),
            VerdictKind::EngineVersion => Verdict::Invalid(InvalidEffect::EngineVersion),
        };
        Ok(Self {
            committed: Committed::new(verdict, Offset(ordered.applied)),
            queue_at: ordered.queue_at.map(NodeName::new),
        })
    }
}
