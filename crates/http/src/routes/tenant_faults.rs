//! Checks at the start that the routes and the node agree on whether there are tenants.

use super::Routes;
use crate::auth::access::Access;
use crate::auth::callers::Tenants;

/// Adds an error if the routes name tenants and the node has none, or if they limit tenants that no caller has.
pub(super) fn tenant_faults(routes: &Routes, access: &Access, faults: &mut Vec<String>) {
    let of_messages = routes.routes.iter().map(|route| &route.operation.policy);
    let of_events = routes.events.iter().map(|events| &events.policy);
    let policies: Vec<_> = of_messages.chain(of_events).collect();
    let has_rate = access.rates.of_all_routes.limits_tenants()
        || policies.iter().any(|policy| policy.rate_per_tenant.is_some());
    let tenants = access.tenants_of_callers();
    if has_rate && access.callers.is_some() && tenants == Tenants::Never {
        faults
            .push("`rate_per_tenant` needs callers with tenants; add `Tokens::tenant`".to_owned());
    }
    if access.has_tenants {
        return;
    }

    let cause = if tenants == Tenants::Present {
        "the callers have tenants"
    } else if !routes.tenant_fields.is_empty() {
        "the routes have `tenant_field`"
    } else if policies.iter().any(|policy| policy.fields.tenant.is_some()) {
        "a route has `.tenant_is(…)`"
    } else if has_rate {
        "the routes have `rate_per_tenant`"
    } else {
        return;
    };
    faults.push(format!(
        "{cause}, and the node does not keep tenants apart; add `.separate_tenants()` to the builder of the node"
    ));
}
