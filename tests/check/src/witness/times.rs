use super::ordered::OrderedCommand;
use crate::{Anomaly, Finding, History};

/// Checks that a command has a later offset than everything that was answered before it was sent.
pub(super) fn check(
    history: &History,
    ordered: &[OrderedCommand<'_>],
    findings: &mut Vec<Finding>,
) {
    // Reads count as well: the journal had reached their offset.
    let mut answered: Vec<_> = history
        .operations()
        .filter(|operation| operation.is_answered())
        .filter_map(|operation| Some((operation.position?.offset.0, operation)))
        .collect();
    answered.sort_by_key(|(at, _)| *at);
    let mut commands = ordered.iter().filter_map(|one| Some((one.at?, one.command))).peekable();
    // The latest sending time of the commands at or before the current offset.
    let mut latest = None::<(u64, u64)>;
    for (at, operation) in answered {
        while let Some((_, command)) = commands.next_if(|(offset, _)| *offset <= at) {
            let sent = (command.invoked(), command.first().number);
            latest = latest.max(Some(sent));
        }
        if let Some((invoked, number)) = latest.filter(|(invoked, _)| *invoked > operation.returned)
        {
            let what = format!(
                "offset {at} was answered at time {}, but a command that was sent at {invoked} has \
                 no later offset",
                operation.returned
            );
            findings.push(Finding::new(Anomaly::OutOfOrder, what, [operation.number, number]));
        }
    }
}
