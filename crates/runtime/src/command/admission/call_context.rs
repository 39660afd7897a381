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

/// Scopes the caller's key to its owner and the command, so that other callers can use the same key.
pub(crate) fn idempotency_key(name: &str, context: &Context) -> Option<IdempotencyKey> {
    context.key.as_ref().map(|key| scoped_key(context.owner_of_key(), name, key.to_string()))
}

/// An empty or blank key is usually a variable that was not set. It is not refused, since earlier releases have accepted it.
#[cold]
pub(crate) fn report_empty_key(node: &NodeContext, command: &str) {
    let message = format!(
        "`{command}` was sent with an empty key, so each equal command with that key gets the first answer and does \
         not run; give each command its own key, or none"
    );
    node.findings.warn(FindingCode::KeyEmpty.finding(message).with("command", command));
}

pub(super) fn scoped_key(owner: Option<&str>, name: &str, key: String) -> IdempotencyKey {
    IdempotencyKey { scope: format!("{}\n{name}", owner.unwrap_or_default()), key }
}

/// The parts of the scope of a caller's key.
pub(super) fn owner_and_command(key: &IdempotencyKey) -> (&str, &str) {
    key.scope.rsplit_once('\n').unwrap_or_default()
}

/// The tenant of a call whose key is not scoped by it: the key belongs to the program, or to a principal that the
/// program has named.
pub(crate) fn tenant_beside_key(context: &Context) -> Option<&str> {
    let tenant = context.tenant.as_deref()?;
    (context.key.is_some() && context.key_owner.as_deref().is_none_or(str::is_empty))
        .then_some(tenant)
}

/// Refuses a call whose key is `recorded` for another tenant. The scope of keys cannot get the tenant
/// instead: the retry of a command that an earlier build has recorded would then run again.
///
/// A key without a recorded tenant is only reported, since the first builds recorded none.
pub(crate) fn check_tenant(
    node: &NodeContext,
    command: &str,
    context: &Context,
    recorded: Option<&str>,
) -> Result<(), Fault> {
    if tenant_beside_key(context).is_none_or(|own| recorded == Some(own)) {
        return Ok(());
    }
    // Only the program can correct its key, and a fault may reach only its caller.
    if recorded.is_none() || context.owner_of_key().is_none() {
        let what = match recorded {
            Some(_) => "by two tenants, so the second was refused",
            None => "without a tenant and then by one, which got the first answer",
        };
        let message = format!(
            "`{command}` was sent with one key {what}; put the tenant into the key, or if it is one command for \
             all, send it with `.context(Context::default())`"
        );
        node.findings.warn(FindingCode::KeyShared.finding(message).with("command", command));
    }
    recorded.map_or(Ok(()), |_| {
        Err(Fault::invalid("the key was used in another tenant; put the tenant into the key"))
    })
}
