//! The names of sends, which all commands and tenants share.

use std::collections::HashMap;

use catga_core::sorted::VecMap;
use catga_core::{Context, StagedSend, StreamName};
use prost::Message;

use super::{Cause, CurrentJob};
use crate::FindingCode;
use crate::base::context::NodeContext;
use crate::command::stored::{StoredCommand, StoredContext, read};

const LOG_TARGET: &str = "catga_runtime::command::sends::names";

pub(crate) const PREFIX: &str = "catga.send/";

pub(crate) fn key(name: &str) -> StreamName {
    StreamName::from_stored(format!("{PREFIX}{name}"))
}

/// By name, the first cause of each recorded send that a transaction replaces by the same command.
pub(crate) type Replaced = VecMap<String, Box<Cause>>;

/// Some fields of the record of a send.
#[derive(Message)]
pub(super) struct Waiting {
    #[prost(message, required, tag = "1")]
    command: StoredCommand,
    #[prost(message, required, tag = "2")]
    context: StoredContext,
    #[prost(string, tag = "3")]
    pub(super) id: String,
    /// None for a dead letter.
    #[prost(message, optional, tag = "4")]
    due: Option<()>,
    #[prost(uint64, optional, tag = "8")]
    sent_at: Option<u64>,
    #[prost(message, optional, boxed, tag = "15")]
    cause: Option<Box<Cause>>,
    #[prost(message, optional, boxed, tag = "16")]
    series: Option<Box<Cause>>,
}

/// Reports the `sends` of a transaction that it replaces itself by another command, so that they can never run.
pub(crate) fn check_commands(node: &NodeContext, sends: &[StagedSend]) {
    let mut named = HashMap::new();
    for send in sends {
        if let StagedSend::Unsend(name) = send {
            named.insert(name, None);
        } else if let StagedSend::Send { command, name: Some(name), .. } = send
            && let Some(Some(lost)) = named.insert(name, Some(&*command.name))
            && *lost != *command.name
        {
            let message = replaced(name, lost, &command.name);
            node.findings.warn(FindingCode::SendNameShared.finding(message).with("command", lost));
        }
    }
}

/// Reports the recorded sends that `sends` take from another tenant, or replace by another command. The send of the
/// `running` command may pass its name on. A handler that `ran_ahead` is not reported: an undecided effect may have
/// removed the recorded send.
pub(crate) async fn check_replaced(
    node: &NodeContext,
    context: &Context,
    sends: &[StagedSend],
    running: Option<&str>,
    ran_ahead: bool,
) -> Replaced {
    // A job without a `Tx` calls a command to send the next one, and its own command is not known here.
    let is_of_handler =
        CurrentJob::of_call(&*node.journal, context).is_some_and(|it| it.is_handler());
    let is_running = |command: &str| running.is_some_and(|it| it == command || is_of_handler);
    // By name, the last command; none if the transaction removes the recorded send.
    let mut named = HashMap::new();
    for send in sends {
        match send {
            StagedSend::Unsend(name) => _ = named.insert(name, None),
            StagedSend::Send { command, name: Some(name), .. }
                if named.get(name) != Some(&None) =>
            {
                named.insert(name, Some(&*command.name));
            }
            StagedSend::Send { .. } => {}
        }
    }
    let mut named = VecMap::from_iter(named);
    for (name, _) in &named {
        if !ran_ahead
            && let Some(other) = other_spelling(name).filter(|it| !named.contains_key::<String>(it))
        {
            check_spelling(node, name, &other).await;
        }
    }
    named.retain(|_, command| command.is_some() || context.tenant.is_some());
    let mut causes = Replaced::new();
    for (name, command) in named {
        let Ok(Some((offset, waiting))) = read::<Waiting>(&*node.journal, &key(name)).await else {
            continue;
        };
        let lost = waiting.command.name;
        if waiting.due.is_none() && command.is_some() {
            let send = name;
            let command = &lost;
            tracing::warn!(target: LOG_TARGET, send, command, "a new send replaces the dead letter of its name");
        }
        if command == Some(&*lost) && running != command {
            let mut cause = waiting.cause.or(waiting.series).unwrap_or_default();
            cause.offset = cause.offset.or(waiting.sent_at).or(Some(offset.0));
            causes.insert(name.clone(), cause.replaced.take().unwrap_or(cause));
        }
        if ran_ahead {
            continue;
        }
        let message = match (context.tenant.as_deref().zip(waiting.context.tenant), command) {
            (Some((tenant, other)), _) if other != tenant => format!(
                "the tenant `{tenant}` replaces or removes the send `{name}` of the tenant `{other}`; put the tenant \
                 into the name, or if it is one send for all, make it in a call without a tenant"
            ),
            (_, Some(command)) if command != lost && !is_running(&lost) => {
                replaced(name, &lost, command)
            }
            _ => continue,
        };
        node.findings.warn(FindingCode::SendNameShared.finding(message).with("command", lost));
    }
    causes
}

/// The name of the text `"a/b"` for that of the parts `("a", "b")`, and the reverse.
fn other_spelling(name: &str) -> Option<String> {
    let other = match name.contains('/') {
        true => name.replace('/', "%2F"),
        false => name.replace("%2F", "/"),
    };
    (other != name).then_some(other)
}

/// Reports a send that is neither removed nor replaced, since it has only the `other` spelling of `name`.
async fn check_spelling(node: &NodeContext, name: &str, other: &str) {
    let journal = &*node.journal;
    if let Ok(Some((_, waiting))) = read::<Waiting>(journal, &key(other)).await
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

fn replaced(name: &str, lost: &str, command: &str) -> String {
    format!(
        "`{lost}` and `{command}` are sent under the name `{name}`, so the first never runs; give each its own name, \
         or remove the first with `tx.unsend`"
    )
}
