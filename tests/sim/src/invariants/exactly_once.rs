//! I2: a command takes effect once, however often it is sent, and every answer to it is the same.
//!
//! *Source.* FoundationDB's `commit_unknown_result`, after which increments ran twice; Jepsen on
//! Redpanda 21.10 (duplicates despite idempotent writes). *Observed:* clients resend unanswered and
//! some answered commands under the same key to any node. No order exists twice, and no answer
//! differs from an earlier one. If keys expire within seconds, a client retries late, and each
//! further effect of a key requires another retention period. A replay of all entries checks each
//! verdict: an effect counts only if its id and its unexpired key are new, and is a duplicate only
//! if one of them is known. *When:* at every answer; for entries, query results and histories at
//! the end, and at every start of a single node.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;
use std::time::Duration;

use catga_engine::{Effect, IdempotencyKey, Verdict};
use catga_vocabulary::{MessageId, Offset, RecordedEvent, SessionId};
use order_cluster::order::Order;

use super::{Evaluations, Invariant};
use crate::Violation;
use crate::oracle::OracleState;

/// Checks that no order is listed twice.
pub(crate) fn check_no_duplicates(
    known: &mut OracleState,
    shown: &[Order],
) -> Result<(), Violation> {
    known.coverage.evaluated.count(Invariant::ExactlyOnce);
    let mut seen = BTreeSet::new();
    match shown.iter().find(|order| !seen.insert(&order.product_id)) {
        Some(order) => {
            Err(Invariant::ExactlyOnce.broken(format!("order {} exists twice", order.product_id)))
        }
        None => Ok(()),
    }
}

/// Checks that an order's creation is the first event of its stream.
pub(crate) fn check_created_once(event: &RecordedEvent) -> Result<(), Violation> {
    match event.name.as_ref() == "order.created" && event.meta.version != 1 {
        true => {
            Err(Invariant::ExactlyOnce.broken(format!("{:?} is created twice", event.meta.stream)))
        }
        false => Ok(()),
    }
}

/// Checks that a repeated command gets the same answer. Returns true for the first answer.
pub(crate) fn check_same_answer<T: Debug + PartialEq>(
    known: &mut OracleState,
    action: &impl Debug,
    before: Option<&T>,
    answer: &T,
) -> Result<bool, Violation> {
    known.coverage.evaluated.count(Invariant::ExactlyOnce);
    match before {
        Some(before) if before != answer => {
            let what = format!("{action:?} was answered {before:?}, then {answer:?}");
            Err(Invariant::ExactlyOnce.broken(what))
        }
        before => Ok(before.is_none()),
    }
}

/// Checks that `answered` effects under one key took at least `answered - 1` retention periods.
pub(crate) fn check_key_retention(
    known: &mut OracleState,
    key: &str,
    answered: u32,
    since: Duration,
    retention: Duration,
) -> Result<(), Violation> {
    known.coverage.evaluated.count(Invariant::ExactlyOnce);
    match since < retention * answered.saturating_sub(1) {
        true => {
            let what = format!("{key} took effect {answered} times in {since:?}");
            Err(Invariant::ExactlyOnce.broken(what))
        }
        false => Ok(()),
    }
}

/// A naive deduplication table, to check the engine's verdicts.
#[derive(Debug, Default)]
pub(crate) struct DeduplicationModel {
    /// Offsets of effects by message id, except effects that opened a session.
    ids: BTreeMap<MessageId, Offset>,
    /// The last effect of each key, and its journal time.
    keys: BTreeMap<IdempotencyKey, (Offset, u64)>,
    /// Number of keys that were used again after they had expired.
    pub(crate) again: u64,
}

impl DeduplicationModel {
    /// Checks the engine's `verdict` on `effect` at a journal time.
    pub(crate) fn check(
        &mut self,
        effect: &Effect,
        verdict: Verdict,
        time_ms: u64,
        retention_ms: u64,
        evaluated: &mut Evaluations,
    ) -> Result<(), Violation> {
        let known = effect.key.as_ref().and_then(|key| self.keys.get(key));
        let remembered = known.filter(|(_, since_ms)| time_ms - since_ms < retention_ms);
        let by_key = remembered.map(|(offset, _)| *offset);
        let by_id = self.ids.get(&effect.id).copied();
        let is_right = match verdict {
            Verdict::Counted { .. } => by_id.is_none() && by_key.is_none(),
            Verdict::Duplicate { of } => {
                opens_session(effect) || [by_id, by_key].contains(&Some(of))
            }
            _ => true,
        };
        evaluated.count(Invariant::ExactlyOnce);
        if !is_right {
            let (id, key) = (effect.id, &effect.key);
            let what = format!(
                "{id:?} with {key:?} got {verdict:?}; known by id: {by_id:?}, by key: {by_key:?}"
            );
            return Err(Invariant::ExactlyOnce.broken(what));
        }
        if let Verdict::Counted { offset } = verdict {
            self.again += u64::from(known.is_some());
            if !opens_session(effect) {
                self.ids.insert(effect.id, offset);
            }
            if let Some(key) = &effect.key {
                self.keys.insert(key.clone(), (offset, time_ms));
            }
        }
        Ok(())
    }
}

fn opens_session(effect: &Effect) -> bool {
    effect.id.session == SessionId(0)
}
