//! I23: no tenant reads or changes the stream of another, gets its answer, joins its saga or replaces its job.
//!
//! *Source.* The rules of tenants in the manual. *Observed:* the answers and events of the
//! [lockers](crate::workload::lockers), and the attempts of each tenant at the accounts of the other, also at those
//! whose first events are forgotten. The checks of [lists](super::lists) and [people](super::retention) cover those.
//! *When:* during the faults, at the end, after the restart of all nodes, and after a restore.

use std::collections::BTreeSet;

use catga::FaultCode;
use catga::history::{At, StateError};
use catga::prelude::*;

use super::Invariant;
use crate::Violation;
use crate::cluster::Endpoints;
use crate::workload::accounts::{Account, Change, ChangeAccount, Refused};
use crate::workload::history::History;
use crate::workload::lockers::{Action, Used, rent, visit};
use crate::workload::tenants::{TENANTS, as_tenant, tenant_of};
use crate::workload::world::World;

/// Lets `tenant` rent the locker `number` and visit it.
pub(crate) async fn check_locker(
    number: u64,
    tenant: &'static str,
    nodes: Endpoints<'_>,
    world: &World,
) -> Result<(), Violation> {
    check_rent(number, tenant, nodes, world).await?;
    let reply = visit(number, tenant, nodes).await;
    let bookers = tenants_with(&world.history.lock(), number, Action::Book);
    expect(world, reply == tenant && bookers.contains(&reply), || {
        format!("the saga {number} of {tenant} has replied {reply:?}, and {bookers:?} have booked")
    })
}

/// Lets both tenants try each locker and each account of the history again.
pub(crate) async fn check_tenants(nodes: Endpoints<'_>, world: &World) -> Result<(), Violation> {
    let lockers: BTreeSet<_> = world.history.lock().uses().map(|it| it.number).collect();
    for number in lockers {
        for tenant in TENANTS {
            check_rent(number, tenant, nodes, world).await?;
        }
    }
    let accounts: BTreeSet<_> = world.history.lock().changes().map(|it| it.account).collect();
    for account in accounts {
        check_stranger(account, nodes, world).await?;
    }
    Ok(())
}

/// Returns a booking whose job has not run for its tenant, as when the job of the other tenant has replaced it.
pub(crate) fn missing_reminder(history: &History) -> Option<&Used> {
    let is_reminded =
        |it: &Used| tenants_with(history, it.number, Action::Remind).contains(&it.tenant);
    history.uses().find(|it| it.action == Action::Book && !is_reminded(it))
}

/// Reads and changes `account` at any node, as the tenant that does not own it.
pub(crate) async fn check_stranger(
    account: u64,
    nodes: Endpoints<'_>,
    world: &World,
) -> Result<(), Violation> {
    let exists = world.history.lock().changes().any(|it| it.account == account);
    if !exists {
        return Ok(());
    }
    let stranger = tenant_of(account + 1);

    let read = move |node: Node, _| as_tenant(stranger, is_read_denied(node, account));
    let is_denied = nodes.retry(read).await;
    expect(world, is_denied, || format!("{stranger} has read the account {account}"))?;

    let change = move |node: Node, _| as_tenant(stranger, is_change_denied(node, account));
    let is_denied = nodes.retry(change).await;
    expect(world, is_denied, || format!("{stranger} has loaded the account {account}"))
}

/// Returns `None` if the node cannot tell.
async fn is_read_denied(node: Node, account: u64) -> Option<bool> {
    match node.state::<Account>(&account).at(At::Latest).await {
        Err(StateError::Fault(fault)) => (fault.code() == FaultCode::Denied).then_some(true),
        Err(StateError::NoStream { .. }) => None,
        _ => Some(false),
    }
}

/// Returns `None` if the node cannot tell.
async fn is_change_denied(node: Node, account: u64) -> Option<bool> {
    let change = ChangeAccount { account, token: u64::MAX, change: Change::Move(1), person: None };
    match node.send(change).await {
        Err(Failure::Fault(fault)) => (fault.code() == FaultCode::Denied).then_some(true),
        // An ended stream has no state to show or to change.
        Err(Failure::Domain(Refused::Closed)) => Some(true),
        _ => Some(false),
    }
}

/// The one tenant that has the locker gets its own reply, and the other is denied.
async fn check_rent(
    number: u64,
    tenant: &'static str,
    nodes: Endpoints<'_>,
    world: &World,
) -> Result<(), Violation> {
    let reply = rent(number, tenant, nodes).await;
    let renters = tenants_with(&world.history.lock(), number, Action::Rent);
    let is_right = match (renters.as_slice(), &reply) {
        ([renter], Some(reply)) => renter == tenant && reply == tenant,
        ([renter], None) => renter != tenant,
        _ => false,
    };
    expect(world, is_right, || {
        format!("{tenant} has got {reply:?} for the locker {number}, which {renters:?} have rented")
    })
}

fn tenants_with(history: &History, number: u64, action: Action) -> Vec<String> {
    let uses = history.uses().filter(|it| it.number == number && it.action == action);
    uses.map(|it| it.tenant.clone()).collect()
}

fn expect(world: &World, holds: bool, what: impl FnOnce() -> String) -> Result<(), Violation> {
    world.oracle.known.lock().coverage.evaluated.count(Invariant::Tenants);
    if holds { Ok(()) } else { Err(Invariant::Tenants.broken(what())) }
}
