//! Derives the idempotency key and the recorded metadata of a command from the [`Context`] of its call.
//!
//! A key is scoped to its owner, usually the authenticated caller, and to the name of the command. So two callers can
//! both use the key `order-1` without getting each other's answers. This module also reports empty keys, and detects
//! a key that two tenants share.

use catga_core::{Context, Fault};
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
    context.key.as_ref().map(|key| scoped_key(context.owner_of_key(), name, key.to_string()))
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

/// The call's tenant, if the call has an idempotency key that is not scoped to that tenant; otherwise `None`.
///
/// The scope includes the tenant if a server has authenticated the caller. It does not if the key belongs to the
/// program itself, or to a principal that the program has set in the context. Two tenants can then use the same key by
/// mistake, which [`check_tenant`] detects.
pub(crate) fn tenant_outside_key_scope(context: &Context) -> Option<&str> {
    let tenant = context.tenant.as_deref()?;
    let is_scope_without_tenant =
        context.key.is_some() && context.key_owner.as_deref().is_none_or(str::is_empty);
    is_scope_without_tenant.then_some(tenant)
}

/// Refuses a call whose key is recorded for another tenant, so that no tenant gets the answer of another.
///
/// Adding the tenant to the scope of keys would be simpler. But the retry of a command that is already recorded would
/// then have a different key, and run again.
///
/// If the key is recorded without a tenant, the call is reported but not refused, since effects from before engine
/// version 4 have no tenant.
pub(crate) fn check_tenant(
    node: &NodeContext,
    command: &str,
    context: &Context,
    recorded_tenant: Option<&str>,
) -> Result<(), Fault> {
    if tenant_outside_key_scope(context).is_none_or(|tenant| recorded_tenant == Some(tenant)) {
        return Ok(());
    }

    // Warn in two cases. If the key was recorded without a tenant, the call is not refused, so only the warning shows
    // the mistake. If the key has no owner, the program itself chose it and needs a fix. The fault below may reach only
    // the program's client, so the developer needs the warning.
    if recorded_tenant.is_none() || context.owner_of_key().is_none() {
        let what = match recorded_tenant {
            Some(_) => "by two tenants, so the second was refused",
            None => "without a tenant and then by one, which got the first answer",
        };
        let message = format!(
            "`{command}` was sent with one key {what}; put the tenant into the key, or if it is one command for \
             all, send it with `.context(Context::default())`"
        );
        node.findings.warn(FindingCode::KeyShared.finding(message).with("command", command));
    }

    if recorded_tenant.is_some() {
        return Err(Fault::invalid(
            "the key was used in another tenant; put the tenant into the key",
        ));
    }
    Ok(())
}
