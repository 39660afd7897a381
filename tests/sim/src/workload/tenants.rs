//! Half of the changes of accounts have a tenant. An account that one of them began stays closed to other tenants, also
//! after its first event is forgotten.

use catga::FaultCode;
use catga::history::{At, StateError};
use catga::prelude::*;
use catga_core::{Context, CurrentCall};

use super::accounts::{Account, SAVINGS};
use super::world::World;
use crate::cluster::Endpoints;
use crate::{Invariant, Violation};

/// The tenant of a change. The savings get changes from a broker too, which names none.
pub(crate) fn tenant_of(account: u64, token: u64) -> Option<&'static str> {
    (account != SAVINGS && token.is_multiple_of(2)).then_some("owner")
}

/// Reads `account` at any node, as another tenant.
pub(crate) async fn check_stranger(
    account: u64,
    nodes: Endpoints<'_>,
    world: &World,
) -> Result<(), Violation> {
    let first = world.history.lock().changes().find(|it| it.account == account).map(|it| it.token);
    let Some(token) = first else { return Ok(()) };
    let ask = move |node: Node, _| async move {
        let mut context = Context::default();
        context.tenant = Some("stranger".into());
        let state = CurrentCall::of(&context).enter(|| node.state::<Account>(&account));
        match state.at(At::Latest).await {
            Err(StateError::Fault(fault)) => (fault.code() == FaultCode::Denied).then_some(true),
            Err(StateError::NoStream { .. }) => None,
            _ => Some(false),
        }
    };
    let (is_denied, owner) = (nodes.retry(ask).await, tenant_of(account, token));
    let what =
        || format!("account {account} has the tenant {owner:?}; denied to another: {is_denied}");
    if is_denied == owner.is_some() { Ok(()) } else { Err(Invariant::Retention.broken(what())) }
}
