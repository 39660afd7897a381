use std::collections::BTreeMap;

use super::ordered::OrderedCommand;
use crate::{Anomaly, Finding, Rejection};

/// State of an order during the replay. In `doubts`, it holds the possible effects of commands with unknown offset.
#[derive(Clone, Copy, Debug, Default)]
struct ReplayedOrder {
    created: bool,
    cancelled: bool,
}

/// Applies all commands in the order of their offsets and compares the answers.
pub(super) fn check(
    ordered: &[OrderedCommand<'_>],
    has_journals: bool,
    findings: &mut Vec<Finding>,
) {
    let mut orders = BTreeMap::<&str, ReplayedOrder>::new();
    let mut doubts = BTreeMap::<&str, ReplayedOrder>::new();
    for one in ordered.iter().filter(|one| one.at.is_none()) {
        // If journals are available, a command that they lack never took effect.
        if !has_journals && one.command.may_have_run() {
            let doubt = doubts.entry(&one.command.first().order).or_default();
            match one.command.is_create() {
                true => doubt.created = true,
                false => doubt.cancelled = true,
            }
        }
    }
    for one in ordered.iter().filter(|one| one.at.is_some()) {
        let order = &*one.command.first().order;
        let doubt = doubts.get(order).copied().unwrap_or_default();
        let state = orders.entry(order).or_default();
        if let Some(why) = one.step(state, doubt) {
            let at = one.at.unwrap_or_default();
            let what = format!("at {at}, {:?}: {why}", one.command.first().action);
            findings.push(Finding::new(Anomaly::WrongState, what, one.command.numbers()));
        }
    }
}

impl OrderedCommand<'_> {
    /// Applies the command. Returns why its answer is impossible, if so.
    fn step(&self, order: &mut ReplayedOrder, doubt: ReplayedOrder) -> Option<String> {
        let answer = self.command.answer();
        let rejected =
            answer.and_then(|answer| answer.rejection()).map(|rejection| &*rejection.code);
        let was = *order;
        if self.command.is_create() {
            order.created = true;
            return match rejected {
                Some(code) => Some(format!("impossible rejection: {code}")),
                None if was.created => Some("the order already existed".to_owned()),
                None => None,
            };
        }
        match rejected {
            None => {
                order.cancelled = true;
                if was.cancelled {
                    return Some("the order was already cancelled".to_owned());
                }
                (!was.created && !doubt.created).then(|| "the order did not exist yet".to_owned())
            }
            Some(Rejection::CANCELLED) => (!was.cancelled && !doubt.cancelled)
                .then(|| "it was rejected, but the order was open".to_owned()),
            Some(Rejection::NOT_FOUND) => {
                was.created.then(|| "it was rejected, but the order existed".to_owned())
            }
            Some(code) => Some(format!("impossible rejection: {code}")),
        }
    }
}
