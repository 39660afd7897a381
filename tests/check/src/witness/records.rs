use std::collections::{BTreeMap, HashMap, HashSet};

use super::ordered::OrderedCommand;
use crate::journal::{Fingerprint, Record, bare};
use crate::{Action, Anomaly, Finding, Journal, Outcome};

/// Checks that the journals contain each acknowledged command once and no command that was never
/// sent.
pub(super) fn check(
    ordered: &[OrderedCommand<'_>],
    journals: &[Journal],
    findings: &mut Vec<Finding>,
) {
    let Some(first) = journals.first() else { return };
    journals.iter().for_each(|journal| check_gaps(journal, findings));
    journals[1..].iter().for_each(|journal| check_equal(first, journal, findings));
    let commands: HashMap<Fingerprint<'_>, &OrderedCommand<'_>> =
        ordered.iter().map(|one| (one.command.fingerprint(), one)).collect();
    for (fingerprint, offsets) in first.command_offsets() {
        let sent = commands.get(&fingerprint).map(|one| one.command);
        let numbers = sent.map(|command| command.numbers()).unwrap_or_default();
        if offsets.len() > 1 {
            let what = format!("{fingerprint:?} is recorded at {offsets:?}");
            findings.push(Finding::new(Anomaly::Duplicate, what, numbers.clone()));
        }
        match sent {
            None => {
                let what = format!("{fingerprint:?} at {offsets:?} was never sent");
                findings.push(Finding::new(Anomaly::Phantom, what, []));
            }
            Some(command) if !command.may_have_run() => {
                let what = format!("{fingerprint:?} at {offsets:?} was reported as not executed");
                findings.push(Finding::new(Anomaly::Phantom, what, numbers));
            }
            Some(_) => {}
        }
    }
    for journal in journals {
        ordered.iter().for_each(|one| findings.extend(one.check(journal)));
    }
    check_rejections(ordered, first, findings);
}

/// Checks that offsets and stream versions have no gaps.
fn check_gaps(journal: &Journal, findings: &mut Vec<Finding>) {
    let (mut next, mut versions) = (1, HashMap::<&str, u64>::new());
    for record in &journal.records {
        let mut report = |what: String| {
            findings.push(Finding::new(
                Anomaly::OutOfOrder,
                format!("{}: {what}", journal.node),
                [],
            ));
        };
        if record.offset != next {
            report(format!("record {} follows {}", record.offset, next - 1));
        }
        next = record.offset + 1;
        for event in &record.events {
            let version = versions.entry(&event.stream).or_default();
            *version += 1;
            if event.version != *version {
                report(format!("event {} of {} is number {version}", event.version, event.stream));
            }
        }
    }
}

/// Compares two journals. All nodes were idle, so the lengths must be equal too.
fn check_equal(one: &Journal, other: &Journal, findings: &mut Vec<Finding>) {
    let differs = one.records.iter().zip(&other.records).find(|(one, other)| one != other);
    let what = match differs {
        Some((left, right)) => format!("{left:?} and {right:?}"),
        None if one.records.len() != other.records.len() => {
            format!("{} and {} records", one.records.len(), other.records.len())
        }
        None => return,
    };
    let what = format!("{} and {}: {what}", one.node, other.node);
    findings.push(Finding::new(Anomaly::Divergence, what, []));
}

impl OrderedCommand<'_> {
    /// Checks that an answered command is recorded at its reported offset.
    fn check(&self, journal: &Journal) -> Option<Finding> {
        let answer = self.command.answer()?;
        let at = answer.position?.offset.0;
        let find = |anomaly, what: String| {
            let what = format!("{} at {at}: {what}", journal.node);
            Some(Finding::new(anomaly, what, self.command.numbers()))
        };
        let Some(record) = journal.at(at) else {
            return find(Anomaly::Lost, format!("{:?} is not recorded", answer.action));
        };
        if self.is_recorded_in(record) {
            return None;
        }
        let what = format!(
            "{:?} returned {:?}, but {record:?} is recorded",
            answer.action, answer.outcome
        );
        // The command is lost only if its events are at no other offset either.
        let is_there = answer.rejection().is_some()
            || journal.records.iter().any(|record| {
                record
                    .events
                    .iter()
                    .any(|event| event.fingerprint() == Some(self.command.fingerprint()))
            });
        find(if is_there { Anomaly::Divergence } else { Anomaly::Lost }, what)
    }

    fn is_recorded_in(&self, record: &Record) -> bool {
        let Some(answer) = self.command.answer() else { return false };
        let id =
            |id: &str| record.answer.get("orderId").and_then(|it| it.as_str()) == Some(&*bare(id));
        match (&answer.action, &answer.outcome, &*record.events) {
            (Action::Create { customer, quantity }, Outcome::Ok(_), [event]) => {
                event.fingerprint() == Some(self.command.fingerprint())
                    && event.text("customer_id") == Some(customer)
                    && event.data.get("quantity").and_then(|it| it.as_u64())
                        == Some(u64::from(*quantity))
                    && answer.shown().is_some_and(|shown| id(&shown.order_id))
            }
            (Action::Cancel { id: order, .. }, Outcome::Ok(_), [event]) => {
                event.fingerprint() == Some(self.command.fingerprint()) && id(order)
            }
            (Action::Cancel { id: order, .. }, Outcome::Rejected(_), []) => {
                let named = record.already_cancelled();
                record.answered == "refusal" && named.is_none_or(|named| named == bare(order))
            }
            _ => false,
        }
    }
}

/// Checks that each recorded rejection belongs to a command. That command either received the rejection, or targets
/// the same order and has an unknown outcome.
fn check_rejections(
    ordered: &[OrderedCommand<'_>],
    journal: &Journal,
    findings: &mut Vec<Finding>,
) {
    let answered: HashSet<_> = ordered
        .iter()
        .filter(|one| one.command.answer().is_some_and(|answer| answer.rejection().is_some()))
        .filter_map(|one| one.at)
        .collect();
    let mut open = BTreeMap::<String, usize>::new();
    for one in ordered.iter().filter(|one| one.at.is_none() && one.command.may_have_run()) {
        if let Action::Cancel { id, .. } = &one.command.first().action {
            *open.entry(bare(id)).or_default() += 1;
        }
    }
    for record in journal.records.iter().filter(|record| !answered.contains(&record.offset)) {
        let Some(order) = record.already_cancelled() else { continue };
        match open.get_mut(order).filter(|left| **left > 0) {
            Some(left) => *left -= 1,
            None => {
                let what = format!(
                    "no command explains the rejection at {}: order {order}",
                    record.offset
                );
                findings.push(Finding::new(Anomaly::Phantom, what, []));
            }
        }
    }
}
