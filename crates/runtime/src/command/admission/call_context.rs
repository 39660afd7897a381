//! Derives the idempotency key and the recorded metadata of a command from the [`Context`] of its call.
//!
//! A key is scoped to its owner, usually the authenticated caller, and to the name of the command. So two callers can
//! both use the key `order-1` without getting each other's answers. This module also reports empty keys.

use catga_core::Context;
use catga_engine::{IdempotencyKey, Metadata};

use crate::FindingCode;
use crate::base::context::NodeContext;

/// The metadata of a call, as its effect records it.
pub(crate) fn metadata(context: &Context) -> Metadata {
    Metadata {
        correlation: context.correlation.clone(),
        causation: context.causation,
        principal: context.principal.clone(),
        tenant: context.tenant.clone(),
        trace: context.trace,
    }
}

/// The idempotency key of a call to the command `name`, scoped to its owner and that command, if the call has a key.
pub(crate) fn idempotency_key(name: &str, context: &Context) -> Option<IdempotencyKey> {
    context
        .key
        .as_ref()
        .map(|key| scoped_key(context.owner_of_key().as_deref(), name, key.to_string()))
}

/// Warns that `command` was sent with an empty or blank key, which usually comes from a variable that was not set. The
/// command is not refused, since it may be the retry of one that is recorded under that key.
#[cold]
pub(crate) fn report_empty_key(node: &NodeContext, command: &str) {
    let message = format!(
        "`{command}` was sent with an empty key, so each equal command with that key gets the first answer and does \
         not run; give each command its own key, or none"
    );
    node.findings.warn(FindingCode::KeyEmpty.finding(message).with("command", command));
}

/// Gives `key` its scope: the owner, which is empty if there is none, a line break, and the command's `name`.
pub(super) fn scoped_key(owner: Option<&str>, name: &str, key: String) -> IdempotencyKey {
    IdempotencyKey { scope: format!("{}\n{name}", owner.unwrap_or_default()), key }
}

/// Splits the scope that [`scoped_key`] has made into the owner and the name of the command.
pub(crate) fn owner_and_command(key: &IdempotencyKey) -> (&str, &str) {
    key.scope.rsplit_once('\n').unwrap_or_default()
}
