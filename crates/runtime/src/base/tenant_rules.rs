//! What the program has declared about its tenants, and for which of them a read is made.

use std::collections::BTreeSet;
use std::sync::Arc;

use catga_vocabulary::{Context, Fault};

use super::context::NodeContext;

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

impl NodeContext {
    #[inline]
    pub(crate) fn has_tenants(&self) -> bool {
        self.tenant_rules.get().is_some_and(|rules| rules.are_separate)
    }

    /// Refuses a `tenant` unless the program has declared that it has tenants.
    #[inline]
    pub(crate) fn check_tenant(&self, tenant: Option<&str>) -> Result<(), Fault> {
        tenant.map_or(Ok(()), |tenant| self.check_named_tenant(tenant))
    }

    fn check_named_tenant(&self, tenant: &str) -> Result<(), Fault> {
        if !self.has_tenants() {
            return Err(Fault::internal(
                "the call has a tenant, and the program has declared none; add `.separate_tenants()` to the builder",
            ));
        }
        if tenant.is_empty() {
            return Err(Fault::invalid("the tenant of the call is empty"));
        }
        Ok(())
    }
}
