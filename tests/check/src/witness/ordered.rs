use std::collections::HashMap;

use crate::command::Command;
use crate::{Anomaly, Finding, Journal};

/// A command and its offset in the journal.
#[derive(Clone, Copy, Debug)]
pub(super) struct OrderedCommand<'a> {
    pub(super) command: &'a Command<'a>,
    /// From the answer or the journal; `None` if unknown.
    pub(super) at: Option<u64>,
}

/// Sorts the commands by offset; those without one are last.
pub(super) fn sort_by_offset<'a>(
    commands: &'a [Command<'a>],
    journal: Option<&Journal>,
    findings: &mut Vec<Finding>,
) -> Vec<OrderedCommand<'a>> {
    let recorded = journal.map(Journal::command_offsets).unwrap_or_default();
    let mut taken = HashMap::new();
    let mut ordered = Vec::with_capacity(commands.len());
    for command in commands {
        let answered = command.position().map(|position| position.offset.0);
        let at = answered.or_else(|| recorded.get(&command.fingerprint())?.first().copied());
        if let Some(answer) = command.answered().find(|answer| answer.position.is_none()) {
            let what = format!("{:?} was answered without a position", answer.action);
            findings.push(Finding::new(Anomaly::OutOfOrder, what, [answer.number]));
        }
        if let Some(at) = at
            && let Some(other) = taken.insert(at, command.first().number)
        {
            let what = format!("two commands have offset {at}");
            findings.push(Finding::new(Anomaly::OutOfOrder, what, [other, command.first().number]));
        }
        ordered.push(OrderedCommand { command, at });
    }
    ordered.sort_by_key(|one| one.at.unwrap_or(u64::MAX));
    ordered
}
