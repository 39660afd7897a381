//! I11: of several commands that change the same state of a stream, one succeeds, and each version
//! of a stream exists once.
//!
//! *Source.* Kung and Robinson, "On optimistic methods for concurrency control" (1981); the
//! expected version of event stores. *Observed:* clients compete to cancel orders, each request
//! under its own key: one succeeds, the others are rejected. Concurrent commands on one stream report the version that
//! they read or wrote: each version is written once, and none disappears. Versions of a stream have no gaps and no
//! duplicates. *When:* at every answer to a cancellation; for histories at the end, and at every start of a single
//! node.

use std::collections::{BTreeMap, BTreeSet};

use catga_vocabulary::RecordedEvent;

use super::Invariant;
use crate::Violation;
use crate::oracle::OracleState;

/// Checks that at most one request cancelled the order, and that a sole request was not rejected.
pub(crate) fn check_one_cancellation(
    known: &mut OracleState,
    product: &str,
) -> Result<(), Violation> {
    known.coverage.evaluated.count(Invariant::Conflicts);
    let Some(order) = known.orders.get(product) else { return Ok(()) };
    let cancelled = order.cancels.iter().filter(|(_, answer)| matches!(answer, Some(Some(_))));
    let cancelled: Vec<_> = cancelled.map(|(key, _)| key).collect();
    if cancelled.len() > 1 {
        let what = format!("order {product} was cancelled by {cancelled:?}");
        return Err(Invariant::Conflicts.broken(what));
    }
    let is_rejected = order.cancels.values().any(|answer| matches!(answer, Some(None)));
    if is_rejected && order.cancels.len() == 1 {
        let what = format!("the only cancellation of order {product} was rejected as a second one");
        return Err(Invariant::Conflicts.broken(what));
    }
    Ok(())
}

/// The answers of the commands on the busy stream so far.
#[derive(Debug, Default)]
pub(crate) struct BusyStreamReplies {
    /// The replies of all commands that added an event.
    added: BTreeSet<u64>,
    /// The highest event count in any answer.
    pub(crate) most: u64,
}

/// Checks the answer of a command on the busy stream. `seen` is the event count after its append, or the count in its
/// rejection. `before` is the highest count answered before the command was sent.
///
/// Each count is reached once. An answer based on uncommitted state shows a count that a later command reaches again.
pub(crate) fn check_busy_stream(
    known: &mut OracleState,
    answers: &mut BusyStreamReplies,
    before: u64,
    seen: Result<u64, u64>,
) -> Result<(), Violation> {
    known.coverage.evaluated.count(Invariant::Conflicts);
    let is_new = match seen {
        Ok(count) => count > before && answers.added.insert(count),
        Err(count) => count >= before,
    };
    let (Ok(count) | Err(count)) = seen;
    answers.most = answers.most.max(count);
    match is_new {
        true => Ok(()),
        false => {
            let what = format!("a command on a busy stream was answered {seen:?} after {before}");
            Err(Invariant::Conflicts.broken(what))
        }
    }
}

/// Checks that no event was recorded despite a failed condition on another stream.
pub(crate) fn check_guard(known: &mut OracleState, ignored: u64) -> Result<(), Violation> {
    known.coverage.evaluated.count(Invariant::Conflicts);
    match ignored {
        0 => Ok(()),
        _ => {
            let what = format!("{ignored} events were recorded although their condition failed");
            Err(Invariant::Conflicts.broken(what))
        }
    }
}

pub(crate) fn check_next_version(
    versions: &mut BTreeMap<String, u64>,
    event: &RecordedEvent,
) -> Result<(), Violation> {
    let last = versions.entry(event.meta.stream.as_str().to_owned()).or_default();
    *last += 1;
    match event.meta.version == *last {
        true => Ok(()),
        false => {
            let (version, stream) = (event.meta.version, &event.meta.stream);
            let what = format!("version {last} of {stream:?} is followed by {version}");
            Err(Invariant::Conflicts.broken(what))
        }
    }
}
