//! Checks the named sends of a transaction against the waiting sends that they replace or remove.
//!
//! A send with a name replaces the waiting send of that name, which is how a program postpones a reminder. But all
//! commands and all tenants share these names. So a replacement may be an accident in which a send is silently lost,
//! and this file reports the cases that look like one. It refuses nothing.
//!
//! The same check finds the [cause](super::cause) of each postponed send. If the new send begins a saga, that saga
//! misses the events between the old cause and the new one. It needs the old cause to report them.

use std::collections::{BTreeMap, HashMap};

use catga_core::{Context, StagedSend, StreamName};
use prost::Message;

use super::cause::Cause;
use super::current_job::CurrentJob;
use crate::FindingCode;
use crate::base::context::NodeContext;
use crate::command::stored::{StoredCommand, StoredContext, read};

/// The key prefix of all send records.
pub(crate) const PREFIX: &str = "catga.send/";

/// The record key for the send called `name`. An unnamed send uses its id as its name.
pub(crate) fn key(name: &str) -> StreamName {
    StreamName::from_stored(format!("{PREFIX}{name}"))
}

/// The causes of the waiting sends that a transaction *postpones*: it replaces each of them with a new send of the same
/// command.
///
/// The key is the name of the send. If a send was postponed several times, the value is the cause of the very first
/// send.
pub(crate) type Replaced = BTreeMap<String, Box<Cause>>;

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
    /// `None` for a dead letter. The time itself is not decoded.
    #[prost(message, optional, tag = "4")]
    due: Option<()>,
    /// The offset of the effect that created the send; `None` if that effect was also the last to write the record.
    #[prost(uint64, optional, tag = "8")]
    sent_at: Option<u64>,
    #[prost(message, optional, boxed, tag = "15")]
    cause: Option<Box<Cause>>,
    /// Set if the send belongs to a *series*: one command that one transaction has sent for several due times. This is
    /// the cause of that series.
    #[prost(message, optional, boxed, tag = "16")]
    series: Option<Box<Cause>>,
}

/// Reports a transaction that sends two different commands under one name, so that the first can never run.
pub(crate) fn check_commands(node: &NodeContext, sends: &[StagedSend]) {
    // Maps each name to the command that was last sent under it. An `unsend` resets the entry to `None`, since the
    // program then drops the earlier send on purpose.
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
/// - `running` is the command whose handler is running. It may reuse the name of its own send for a different command,
///   as when a reminder sends the next step under the same name.
/// - If `ran_ahead` is true, no finding is raised. The handler has then started from the state after an effect that has
///   no verdict yet, and that effect may have removed the recorded send.
pub(crate) async fn check_replaced(
    node: &NodeContext,
    context: &Context,
    sends: &[StagedSend],
    running: Option<&str>,
    ran_ahead: bool,
) -> Replaced {
    // A job's handler without a `Tx` cannot send, so it calls another command to make its next send. `running` is then
    // that other command, and the job's own command is not known here. So assume that any recorded send may be the
    // job's own.
    let is_called_by_handler =
        CurrentJob::of_call(&*node.journal, context).is_some_and(|job| job.is_handler());
    let is_running =
        |command: &str| running.is_some_and(|running| running == command || is_called_by_handler);

    let mut replacements = replacements(sends);
    for name in replacements.keys() {
        // Look for a send under the name's other spelling (see `other_spelling`). Skip that if the transaction uses
        // both spellings, since it then means two different sends.
        if !ran_ahead
            && let Some(other) = other_spelling(name)
            && !replacements.contains_key::<String>(&other)
        {
            check_spelling(node, name, &other).await;
        }
    }

    // Skip the removals if the call has no tenant, which saves their reads. A removal is reported only if it hits
    // another tenant's send.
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
            tracing::warn!(
                send = name,
                command = &lost,
                "a new send replaces the dead letter of its name"
            );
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
/// The command is `None` if the transaction removes the recorded send. That holds even if a new send of the same name
/// follows the `unsend`, since the new send then replaces nothing.
fn replacements(sends: &[StagedSend]) -> BTreeMap<&String, Option<&str>> {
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
    BTreeMap::from_iter(by_name)
}

/// The name as it would be stored if the program had confused a tuple with a text; `None` if that makes no difference.
///
/// The tuple `("a", "b")` is stored as `a/b`, and the text `"a/b"` as `a%2Fb`. This converts in both directions.
fn other_spelling(name: &str) -> Option<String> {
    let other =
        if name.contains('/') { name.replace('/', "%2F") } else { name.replace("%2F", "/") };
    (other != name).then_some(other)
}

/// Warns if no send is recorded under `name`, but one is recorded under its `other` spelling. The transaction probably
/// meant that send, and has missed it.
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
