//! Checks session guarantees: reads show what the client has seen, and a node never goes back.
//!
//! *Source.* Read-your-writes and monotonic reads of Terry et al., "Session guarantees for weakly
//! consistent replicated data" (PDIS 1994): across nodes with a token, at one node without.
//!
//! **Cannot detect** missing unacknowledged commands, the staleness of reads without a token, or a
//! node that goes back between reads of different orders, unless the reported positions show it.

use std::collections::{BTreeMap, HashMap};

use crate::command::commands;
use crate::{Action, Anomaly, Finding, History, Level, Operation, Status, Verdict};

/// Compares reads with their tokens and with earlier reads at the same node.
pub fn session(history: &History) -> Verdict {
    let mut findings = Vec::new();
    check_tokens(history, &mut findings);
    check_nodes(history, &mut findings);
    Verdict::of(findings)
}

/// The progress of an order that an answer shows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Progress {
    Nothing,
    Order(Status),
}

fn progress(operation: &Operation) -> Option<Progress> {
    match operation.shown() {
        Some(shown) => Some(Progress::Order(shown.status)),
        None => operation.rejection().map(|_| Progress::Nothing),
    }
}

/// Checks that a read shows every command on its order up to its token.
fn check_tokens(history: &History, findings: &mut Vec<Finding>) {
    let mut known = HashMap::<&str, Vec<(u64, &Operation)>>::new();
    for command in commands(history) {
        if let (Some(answer), Some(position)) = (command.answer(), command.position())
            && answer.shown().is_some()
        {
            known.entry(&answer.order).or_default().push((position.offset.0, answer));
        }
    }
    for read in history.operations() {
        let Action::Get { token: Some(token), .. } = read.action else { continue };
        let Some(shows) = progress(read) else { continue };
        for (at, command) in known.get(&*read.order).into_iter().flatten() {
            if *at <= token.offset.0 && progress(command).is_some_and(|must| must > shows) {
                let what = format!(
                    "a read with token {token} returned {shows:?}, without the command at {at}"
                );
                let numbers = [command.number, read.number];
                findings.push(Finding::new(Anomaly::Stale, what, numbers));
            }
        }
        if read.position.is_none_or(|position| position < token) {
            let what = format!("a read with token {token} was answered at {:?}", read.position);
            findings.push(Finding::new(Anomaly::Stale, what, [read.number]));
        }
    }
}

/// Checks that reads at one node are monotonic, and include what command answers reported as
/// visible.
fn check_nodes(history: &History, findings: &mut Vec<Finding>) {
    let mut by_node = BTreeMap::<u32, Vec<&Operation>>::new();
    let is_visible = |operation: &&Operation| operation.is_answered() && operation.visible;
    for operation in history.operations().filter(is_visible) {
        by_node.entry(operation.node).or_default().push(operation);
    }
    for operations in by_node.into_values() {
        let mut ends = operations.clone();
        ends.sort_by_key(|operation| operation.returned);
        let mut begins = operations;
        begins.sort_by_key(|operation| operation.invoked);
        let mut ended = ends.into_iter().peekable();
        let mut shown = HashMap::<&str, (Progress, u64)>::new();
        let mut furthest = None::<&Operation>;
        for read in begins {
            while let Some(before) = ended.next_if(|it| it.returned < read.invoked) {
                if furthest.is_none_or(|it| it.position < before.position) {
                    furthest = Some(before);
                }
                // A retried command returns its original answer, which may be outdated.
                let Some(seen) = progress(before).filter(|_| is_single_order(before)) else {
                    continue;
                };
                let most = shown.entry(&before.order).or_insert((seen, before.number));
                if seen > most.0 {
                    *most = (seen, before.number);
                }
            }
            let Action::Get { level, .. } = read.action else { continue };
            check_monotonic(read, level, shown.get(&*read.order).copied(), findings);
            if let Some(before) = furthest.filter(|before| before.position > read.position) {
                let what = format!(
                    "node {} went back from {:?} to {:?}",
                    read.node, before.position, read.position
                );
                findings.push(Finding::new(Anomaly::Stale, what, [before.number, read.number]));
            }
        }
    }
}

fn check_monotonic(
    read: &Operation,
    level: Level,
    before: Option<(Progress, u64)>,
    findings: &mut Vec<Finding>,
) {
    if let (Some((most, number)), Some(now)) = (before, progress(read))
        && now < most
    {
        let what =
            format!("node {} showed {most:?}, and then {now:?} in a {level:?} read", read.node);
        findings.push(Finding::new(Anomaly::Stale, what, [number, read.number]));
    }
}

fn is_single_order(operation: &Operation) -> bool {
    !matches!(operation.action, Action::List { .. })
}
