use catga_core::Context;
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
