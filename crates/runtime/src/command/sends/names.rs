//! Checks the named sends of a transaction against the waiting sends that they replace or remove.
//!
//! A send with a name replaces the waiting send of that name, which is how a program postpones a reminder. But all
//! commands and all tenants share these names. So a replacement may be an accident in which a send is silently lost,
//! and this file reports the cases that look like one. It refuses nothing.
//!
//! The same check finds the [cause](super::cause) of each postponed send, so that its saga can report missed events.

use std::collections::HashMap;

use catga_core::sorted::VecMap;
use catga_core::{Context, StagedSend, StreamName};
use prost::Message;

use super::cause::Cause;
use super::current_job::CurrentJob;
use crate::FindingCode;
use crate::base::context::NodeContext;
use crate::command::stored::{StoredCommand, StoredContext, read};

const LOG_TARGET: &str = "catga_runtime::command::sends::names";

/// The prefix of the keys of the records of sends.
pub(crate) const PREFIX: &str = "catga.send/";

/// The key of the record of the send `name`. A send that the program has not named has its id as its name.
pub(crate) fn key(name: &str) -> StreamName {
    StreamName::from_stored(format!("{PREFIX}{name}"))
}

/// The causes of the waiting sends that a transaction postpones, which means that it replaces them by the same command.
///
/// The key is the name of the send. If a send was postponed several times, the value is the cause of the very first
/// send.
pub(crate) type Replaced = VecMap<String, Box<Cause>>;

/// The fields that a command needs from the record of a send. Their tags must match those of `SendRecord` in the
/// feature folder `sends`, which documents all fields.
#[derive(Message)]
pub(super) struct WaitingSend {
    #[prost(message, required, tag = "1")]
    command: StoredCommand,
    #[prost(message, required, tag = "2")]
    context: StoredContext,
    #[prost(string, tag = "3")]
    pub(super) id: String,
    /// None for a dead letter. The time itself is not decoded.
    #[prost(message, optional, tag = "4")]
    due: Option<()>,
    /// The offset of the effect that created the send; none if that effect was also the last to write the record.
    #[prost(uint64, optional, tag = "8")]
    sent_at: Option<u64>,
    #[prost(message, optional, boxed, tag = "15")]
    cause: Option<Box<Cause>>,
    /// The cause of the series to which the send belongs, if one transaction has sent the command with different due
    /// times.
    #[prost(message, optional, boxed, tag = "16")]
    series: Option<Box<Cause>>,
}

/// Reports a transaction that sends two different commands under one name, so that the first can never run.
pub(crate) fn check_commands(node: &NodeContext, sends: &[StagedSend]) {
    // By name, the command of the last send; none after an `unsend`, which shows that the program means to drop it.
    let mut last_commands = HashMap::new();
    for send in sends {
        match send {
            StagedSend::Unsend(name) => {
                last_commands.insert(name, None);
            }
            StagedSend::Send { command, name: Some(name), .. } => {
                let previous = last_commands.insert(name, Some(&*command.name)).flatten();
                if let Some(lost) = previous
                    && *lost != *command.name
                {
                    let message = lost_command_message(name, lost, &command.name);
                    let finding = FindingCode::SendNameShared.finding(message);
                    node.findings.warn(finding.with("command", lost));
                }
            }
            StagedSend::Send { name: None, .. } => {}
        }
    }
}

/// Compares the named `sends` of a transaction with the recorded sends of those names. Returns the causes of the sends
/// that the transaction postpones.
///
/// It reports a recorded send that belongs to another tenant, or that is replaced by a different command. There are two
/// exceptions:
///
/// - The `running` command may pass the name of its own send on to a different command.
/// - A handler that `ran_ahead` has started from an undecided effect, which may have removed the recorded send. So it
///   raises no finding.
pub(crate) async fn check_replaced(
    node: &NodeContext,
    context: &Context,
    sends: &[StagedSend],
    running: Option<&str>,
    ran_ahead: bool,
) -> Replaced {
    // The handler of a job that has no `Tx` makes its next send by calling another command. The job's own command is
    // not known here, so any recorded command may be the running one.
    let is_called_by_handler =
        CurrentJob::of_call(&*node.journal, context).is_some_and(|job| job.is_handler());
    let is_running =
        |command: &str| running.is_some_and(|running| running == command || is_called_by_handler);

    let mut replacements = replacements(sends);
    for (name, _) in &replacements {
        // A transaction that uses both spellings of a name means two different sends.
        if !ran_ahead
            && let Some(other) = other_spelling(name)
            && !replacements.contains_key::<String>(&other)
        {
            check_spelling(node, name, &other).await;
        }
    }

    // A removal can be a mistake only if it hits the send of another tenant. Without a tenant it needs no read.
    replacements.retain(|_, command| command.is_some() || context.tenant.is_some());
    let mut causes = Replaced::new();
    for (name, command) in replacements {
        // A failed read is ignored, since these checks must not fail the transaction.
        let Ok(Some((offset, waiting))) = read::<WaitingSend>(&*node.journal, &key(name)).await
        else {
            continue;
        };
        let lost = waiting.command.name;

        let is_dead_letter = waiting.due.is_none();
        if is_dead_letter && command.is_some() {
            tracing::warn!(target: LOG_TARGET, send = name, command = &lost, "a new send replaces the dead letter of its name");
        }

        // A command that sends itself again is repeated, and not postponed.
        let is_postponed = command == Some(&*lost) && running != command;
        if is_postponed {
            let mut cause = waiting.cause.or(waiting.series).unwrap_or_default();
            cause.offset = cause.offset.or(waiting.sent_at).or(Some(offset.0));
            // If the recorded send has itself replaced another, the cause of that older send is kept.
            let first_cause = cause.replaced.take().unwrap_or(cause);
            causes.insert(name.clone(), first_cause);
        }

        if ran_ahead {
            continue;
        }
        let tenants = context.tenant.as_deref().zip(waiting.context.tenant);
        let message = match (tenants, command) {
            (Some((tenant, other)), _) if other != tenant => format!(
                "the tenant `{tenant}` replaces or removes the send `{name}` of the tenant `{other}`; put the tenant \
                 into the name, or if it is one send for all, make it in a call without a tenant"
            ),
            (_, Some(command)) if command != lost && !is_running(&lost) => {
                lost_command_message(name, &lost, command)
            }
            _ => continue,
        };
        node.findings.warn(FindingCode::SendNameShared.finding(message).with("command", lost));
    }
    causes
}

/// For each name in `sends`, the command that replaces the recorded send of that name.
///
/// The command is none if the transaction removes the recorded send. That holds even if a new send of the same name
/// follows the `unsend`, since the new send then replaces nothing.
fn replacements(sends: &[StagedSend]) -> VecMap<&String, Option<&str>> {
    let mut by_name = HashMap::new();
    for send in sends {
        match send {
            StagedSend::Unsend(name) => {
                by_name.insert(name, None);
            }
            StagedSend::Send { command, name: Some(name), .. } => {
                let is_removed = by_name.get(name) == Some(&None);
                if !is_removed {
                    by_name.insert(name, Some(&*command.name));
                }
            }
            StagedSend::Send { name: None, .. } => {}
        }
    }
    // Sorted, so that the reads and findings that follow have the same order in every run.
    VecMap::from_iter(by_name)
}

/// The name that a program gets if it confuses a tuple with a text; none if `name` has no such other spelling.
///
/// The tuple `("a", "b")` is stored as `a/b`, and the text `"a/b"` as `a%2Fb`. This converts in both directions.
fn other_spelling(name: &str) -> Option<String> {
    let other =
        if name.contains('/') { name.replace('/', "%2F") } else { name.replace("%2F", "/") };
    (other != name).then_some(other)
}

/// Reports a recorded send that the transaction has probably meant and missed: no send has `name`, but one has the
/// `other` spelling of that name.
async fn check_spelling(node: &NodeContext, name: &str, other: &str) {
    let journal = &*node.journal;
    if let Ok(Some((_, waiting))) = read::<WaitingSend>(journal, &key(other)).await
        && matches!(journal.record(&key(name)).await, Ok(None))
    {
        let command = waiting.command.name;
        let text = name.replace("%2F", "/");
        let message = format!(
            "the send `{text}` of `{command}` was neither removed nor replaced, since its name is once a tuple and \
             once a text with `/`; write both in the same way"
        );
        node.findings.warn(FindingCode::SendNameShared.finding(message).with("command", command));
    }
}

/// The message of the finding that `command` has replaced the `lost` command under `name`.
fn lost_command_message(name: &str, lost: &str, command: &str) -> String {
    format!(
        "`{lost}` and `{command}` are sent under the name `{name}`, so the first never runs; give each its own name, \
         or remove the first with `tx.unsend`"
    )
}
