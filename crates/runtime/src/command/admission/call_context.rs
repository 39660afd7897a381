//! Derives the idempotency key and the recorded metadata of a command from the [`Context`] of its call.
//!
//! A key is scoped to its owner, usually the authenticated caller, and to the name of the command. So two callers can
//! both use the key `order-1` without getting each other's answers. This module also refuses blank keys.

use catga_engine::{IdempotencyKey, Metadata};
use catga_vocabulary::{Context, Fault};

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
/// At an HTTP route, the scope may be that of a command that has served the route before.
pub(crate) fn idempotency_key(name: &str, context: &Context) -> Option<IdempotencyKey> {
    let key = context.key.as_ref()?;
    let command = context.request.key_scope.as_deref().unwrap_or(name);
    Some(scoped_key(context.owner_of_key().as_deref(), command, String::from(&**key)))
}

/// True if the key of a call is empty or blank, which usually comes from a variable that was not set.
pub(crate) fn has_blank_key(context: &Context) -> bool {
    context.key.as_deref().is_some_and(|key| key.trim_start().is_empty())
}

/// Refuses a call with a blank key. Each equal call would otherwise get the first answer, and not run.
#[cold]
pub(crate) fn blank_key(name: &str) -> Fault {
    Fault::invalid(format!(
        "the key of `{name}` is blank; give each call its own `.key(…)`, or leave that out"
    ))
}

/// Gives `key` its scope: the owner, which is empty if there is none, a line break, and the command's `name`.
pub(super) fn scoped_key(owner: Option<&str>, name: &str, key: String) -> IdempotencyKey {
    IdempotencyKey { scope: [owner.unwrap_or_default(), "\n", name].concat(), key }
}

/// Splits the scope that [`scoped_key`] has made into the owner and the name of the command.
pub(crate) fn owner_and_command(key: &IdempotencyKey) -> (&str, &str) {
    key.scope.rsplit_once('\n').unwrap_or_default()
}
