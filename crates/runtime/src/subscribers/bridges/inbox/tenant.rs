//! Finds the tenant for which the command of a message acts: the one that its row names, or else the one from
//! [`Inbox::tenant`].

use std::sync::Arc;

use catga_broker::BrokerMessage;
use catga_vocabulary::{ErrorChain, check_tenant_name};

use super::Inbox;
use super::mapping::catching_panics;
use crate::base::context::NodeContext;
use crate::subscribers::bridges::MapError;

/// The function of [`Inbox::tenant`].
pub(super) type MapTenant = dyn Fn(&BrokerMessage) -> Result<String, MapError> + Send + Sync;

impl Inbox {
    /// The tenant of `message`, not yet [checked](check_tenant). An error is the text for its dead letter.
    pub(super) fn tenant_of(&self, message: &BrokerMessage) -> Result<Option<Arc<str>>, String> {
        if let Some(tenant) = self.tenant_of_row(message) {
            return Ok(Some(tenant.into()));
        }
        let Some(map_tenant) = &self.map_tenant else { return Ok(None) };
        match catching_panics(|| self.guard_personal(|| map_tenant(message))) {
            Ok(tenant) => Ok(Some(tenant.into())),
            Err(error) => {
                let causes = ErrorChain::of_error(&*error).text;
                Err(format!("cannot find its tenant: {causes}"))
            }
        }
    }
}

/// Fails with the text for a dead letter if no command can act for `tenant`.
pub(super) fn check_tenant(node: &NodeContext, tenant: Option<&str>) -> Result<(), String> {
    let Some(tenant) = tenant else { return Ok(()) };
    check_tenant_name(tenant)?;
    node.check_tenant(Some(tenant)).map_err(|fault| fault.message().to_owned())
}
