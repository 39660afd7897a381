use catga_core::{Context, Fault};
use catga_engine::{IdempotencyKey, Metadata};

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
pub(super) fn idempotency_key(name: &str, context: &Context) -> Option<IdempotencyKey> {
    context.key.as_ref().map(|key| IdempotencyKey {
        scope: format!("{}\n{name}", context.owner_of_key().unwrap_or_default()),
        key: key.to_string(),
    })
}

/// The tenant of a call whose key belongs to its principal alone, because the program has named both.
pub(crate) fn tenant_beside_key(context: &Context) -> Option<&str> {
    let tenant = context.tenant.as_deref()?;
    let is_by_principal = context.key_owner.is_none() && context.owner_of_key().is_some();
    (context.key.is_some() && is_by_principal).then_some(tenant)
}

/// Refuses a call whose key has an answer for another tenant. The scope of keys cannot get the tenant instead: the retry
/// of a command that an earlier build has recorded would then run again.
pub(crate) fn check_tenant(context: &Context, recorded: Option<&str>) -> Result<(), Fault> {
    match (tenant_beside_key(context), recorded) {
        (Some(tenant), Some(recorded)) if tenant != recorded => Err(Fault::invalid(
            "this principal has used the key in another tenant; put the tenant into the key",
        )),
        _ => Ok(()),
    }
}
