//! What the program has declared about its tenants, and for which of them a read is made.

use std::collections::BTreeSet;
use std::sync::Arc;

use catga_vocabulary::{Context, Fault};

/// What the program has declared about its tenants.
#[derive(Debug, Default)]
pub(crate) struct TenantRules {
    /// True if the program has tenants.
    pub(crate) are_separate: bool,
    /// The categories of streams that all tenants may use, spelt as in the stored names of streams.
    pub(crate) shared: BTreeSet<String>,
}

/// For whom a read is made.
#[derive(Clone, Debug)]
pub(crate) enum TenantScope {
    /// One tenant, or a call without any.
    Of(Option<Arc<str>>),
    All,
}

impl TenantScope {
    pub(crate) fn current() -> Self {
        Self::Of(Context::current().tenant)
    }

    pub(crate) fn tenant(&self) -> Option<&str> {
        match self {
            Self::Of(tenant) => tenant.as_deref(),
            Self::All => None,
        }
    }
}

/// Refuses the call of a tenant a list of `items` that has those of all tenants.
pub(crate) fn refuse_tenant(items: &str) -> Result<(), Fault> {
    if Context::current().tenant.is_none() {
        return Ok(());
    }
    Err(Fault::denied(format!(
        "a list of {items} has all tenants, so the call of a tenant cannot read it"
    )))
}
