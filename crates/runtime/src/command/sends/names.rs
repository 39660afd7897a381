//! The names of sends, which all commands and tenants share.

use std::collections::BTreeMap;

use catga_core::{Context, StagedSend, StreamName};
use prost::Message;

use crate::Finding;
use crate::base::context::NodeContext;
use crate::base::incidents;
use crate::command::stored::{StoredCommand, StoredContext, read};

pub(crate) const PREFIX: &str = "catga.send/";

pub(crate) fn key(name: &str) -> StreamName {
    StreamName::from_stored(format!("{PREFIX}{name}"))
}

/// The first fields of the record of a send.
#[derive(Message)]
struct Waiting {
    #[prost(message, required, tag = "1")]
    command: StoredCommand,
    #[prost(message, required, tag = "2")]
    context: StoredContext,
}

/// Reports the `sends` of a transaction that it replaces itself by another command, so that they can never run.
pub(crate) fn check_commands(node: &NodeContext, sends: &[StagedSend]) {
    let mut named = BTreeMap::new();
    for send in sends {
        if let StagedSend::Unsend(name) = send {
            named.remove(name);
        } else if let StagedSend::Send { command, name: Some(name), .. } = send
            && let Some(lost) = named.insert(name, &*command.name)
            && *lost != *command.name
        {
            let message = format!(
                "a transaction sends `{lost}` and `{}` under the name `{name}`, so the first never runs; give each \
                 its own name, or remove the first with `tx.unsend`",
                command.name
            );
            incidents::warn(node, Finding::new("send-name-shared", message).with("command", lost));
        }
    }
}

/// Reports the sends of other tenants that `sends` replace or remove. The program may mean that.
pub(crate) async fn check_tenants(node: &NodeContext, context: &Context, sends: &[StagedSend]) {
    let Some(tenant) = context.tenant.as_deref() else { return };
    for send in sends {
        if let StagedSend::Send { name: Some(name), .. } | StagedSend::Unsend(name) = send
            && let Ok(Some((_, waiting))) = read::<Waiting>(&*node.journal, &key(name)).await
            && let Some(other) = waiting.context.tenant.filter(|other| other != tenant)
        {
            let message = format!(
                "the tenant `{tenant}` replaces or removes the send `{name}` of the tenant `{other}`; put the tenant \
                 into the name, or if it is one send for all, make it in a call without a tenant"
            );
            let finding = Finding::new("send-name-shared", message);
            incidents::warn(node, finding.with("command", waiting.command.name));
        }
    }
}
