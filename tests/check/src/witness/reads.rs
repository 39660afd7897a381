use std::collections::HashMap;

use super::ordered::OrderedCommand;
use crate::{Action, Anomaly, Finding, History, Level, Operation, Status};

/// Offsets at which an order was created and cancelled.
#[derive(Clone, Copy, Debug, Default)]
struct OrderOffsets {
    created: Option<u64>,
    cancelled: Option<u64>,
    /// A command with unknown outcome may have created the order.
    maybe_created: bool,
    maybe_cancelled: bool,
}

/// Checks that a read shows its order at an offset between its level's minimum and its reported position.
pub(super) fn check(
    history: &History,
    ordered: &[OrderedCommand<'_>],
    has_journals: bool,
    findings: &mut Vec<Finding>,
) {
    let order_offsets = order_offsets(ordered, has_journals);
    let mut acknowledged: Vec<_> = history
        .operations()
        .filter(|operation| operation.is_command() && operation.is_answered())
        .filter_map(|operation| Some((operation.returned, operation.position?.offset.0)))
        .collect();
    acknowledged.sort_unstable();
    let mut reads: Vec<_> = history.operations().filter(|it| it.is_answered()).collect();
    reads.retain(|operation| !operation.is_command());
    reads.sort_by_key(|operation| operation.invoked);
    let (mut next, mut head) = (0, 0);
    for read in reads {
        while let Some((_, at)) = acknowledged.get(next).filter(|(time, _)| *time < read.invoked) {
            head = head.max(*at);
            next += 1;
        }
        let Some(upto) = read.position.map(|position| position.offset.0) else {
            let what = format!("{:?} was answered without a position", read.action);
            findings.push(Finding::new(Anomaly::OutOfOrder, what, [read.number]));
            continue;
        };
        let (level, token) = match read.action {
            Action::Get { level, token, .. } => (level, token),
            _ => (Level::Linearizable, None),
        };
        let shown = token.map_or(0, |token| token.offset.0);
        let from = if level == Level::Linearizable { head.max(shown) } else { shown };
        if upto < from {
            let what = format!("a {level:?} read at {upto}, which must include {from}");
            findings.push(Finding::new(Anomaly::Stale, what, [read.number]));
        } else if matches!(read.action, Action::Get { .. }) {
            let offsets = order_offsets.get(&*read.order).copied().unwrap_or_default();
            findings.extend(offsets.check(read, from, upto));
        }
    }
}

fn order_offsets<'a>(
    ordered: &[OrderedCommand<'a>],
    has_journals: bool,
) -> HashMap<&'a str, OrderOffsets> {
    let mut order_offsets = HashMap::<&str, OrderOffsets>::new();
    for one in ordered {
        let offsets = order_offsets.entry(&one.command.first().order).or_default();
        let rejected = one.command.answer().is_some_and(|answer| answer.rejection().is_some());
        let (at, maybe) = match one.command.is_create() {
            true => (&mut offsets.created, &mut offsets.maybe_created),
            false => (&mut offsets.cancelled, &mut offsets.maybe_cancelled),
        };
        match one.at {
            Some(offset) if !rejected => *at = Some(at.map_or(offset, |at| at.min(offset))),
            Some(_) => {}
            // A command that is in no journal never took effect.
            None => *maybe |= !has_journals && one.command.may_have_run(),
        }
    }
    order_offsets
}

impl OrderOffsets {
    fn check(self, read: &Operation, from: u64, upto: u64) -> Option<Finding> {
        let reached = |at: Option<u64>| at.is_some_and(|at| at <= upto);
        let before = |at: Option<u64>| at.is_some_and(|at| at <= from);
        let (anomaly, what) = match read.shown().map(|shown| shown.status) {
            None if before(self.created) => (Anomaly::Stale, "is not found"),
            Some(_) if !reached(self.created) && !self.maybe_created => {
                (Anomaly::WrongState, "is shown before its creation")
            }
            Some(Status::Created) if before(self.cancelled) => {
                (Anomaly::Stale, "is open after its cancellation")
            }
            Some(Status::Cancelled) if !reached(self.cancelled) && !self.maybe_cancelled => {
                (Anomaly::WrongState, "is cancelled before its cancellation")
            }
            _ => return None,
        };
        let what = format!("order {} {what}, from {from} up to {upto}: {self:?}", read.order);
        Some(Finding::new(anomaly, what, [read.number]))
    }
}
