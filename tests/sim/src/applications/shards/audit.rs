//! Compares the journals of the shards with each other, with the answers of the clients, and with the report.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use catga::prelude::*;

use super::bank::{Leg, NAME, Posted, Total};
use super::people::{Kind, Request, Requests};
use crate::applications::coverage::ShardCase;
use crate::applications::machine::Application;
use crate::applications::world::World;
use crate::{Invariant, Violation};

/// The events of each shard, by its application.
type Journals = BTreeMap<String, Vec<Posted>>;

/// Describes what the report lacks.
///
/// # Errors
/// If an account is in two journals, a leg is posted twice, or the report has other events than a shard.
pub(super) async fn open_copy(world: &World) -> Result<Option<String>, Violation> {
    // The report is read first, so that it cannot be ahead.
    let Some((report, journals)) =
        events(world, Application::Report).await.zip(journals(world).await)
    else {
        return Ok(Some("a node does not read its events".to_owned()));
    };
    let (mut owners, mut legs) = (BTreeMap::new(), BTreeSet::new());
    for (shard, events) in &journals {
        world.evaluate(Invariant::Conflicts);
        for event in events {
            if let Some(other) = owners.insert(event.account, shard).filter(|it| *it != shard) {
                let what = format!("account {} has events in {other} and {shard}", event.account);
                return Err(Invariant::Conflicts.broken(what));
            }
            if !legs.insert((event.transfer, event.leg)) {
                return Err(Invariant::ExactlyOnce.broken(format!("{event:?} took effect twice")));
            }
        }
    }
    world.evaluate(Invariant::Deliveries);
    let mut uncopied: BTreeMap<_, _> =
        journals.iter().map(|(shard, all)| (shard, all.iter())).collect();
    for copy in &report {
        let next = owners.get(&copy.account).and_then(|shard| uncopied.get_mut(shard)?.next());
        if next != Some(copy) {
            let what = format!("the report has {copy:?} in the place of {next:?}");
            return Err(Invariant::Deliveries.broken(what));
        }
    }
    Ok(uncopied.into_values().flatten().next().map(|it| format!("the report lacks {it:?}")))
}

/// Checks the cents and each request, once all work has completed.
pub(super) async fn check_books(world: &World, requests: &Requests) -> Result<(), Violation> {
    let unread = || Invariant::Liveness.broken("a node does not answer after the faults");
    let journals = journals(world).await.ok_or_else(unread)?;
    let sum = |events: &[Posted]| events.iter().map(|it| it.cents).sum::<i64>();
    let totals: BTreeMap<_, _> =
        journals.iter().map(|(shard, all)| (shard.clone(), sum(all))).collect();
    let all: Vec<_> = journals.into_values().flatten().collect();
    let checked = requests.lock().iter().try_for_each(|it| check_request(world, it, &all));
    world.evaluate(Invariant::Sagas);
    if sum(&all) != 0 {
        let cause = checked.err().map(|it| it.what).unwrap_or_default();
        return Err(Invariant::Sagas.broken(format!("the cents add up to {}: {cause}", sum(&all))));
    }
    checked?;
    world.evaluate(Invariant::Reads);
    let (replies, _) = ask_all(world).await.ok_or_else(unread)?;
    if replies != totals {
        return Err(
            Invariant::Reads.broken(format!("the shards have {totals:?}, and reply {replies:?}"))
        );
    }
    world.verdict()
}

/// An acknowledged transfer has each of its legs once. Each leg of a failed one is compensated.
fn check_request(world: &World, request: &Request, all: &[Posted]) -> Result<(), Violation> {
    use Leg::{Collection, Credit, Debit, Fee, Reclaim, Refund};
    let own = all.iter().filter(|it| it.transfer == request.transfer.id);
    let mut legs: Vec<_> = own.map(|it| it.leg).collect();
    legs.sort();
    let allowed: &[&[Leg]] = match (request.counts, request.kind) {
        (Some(true), Kind::Fee) => &[&[Fee, Collection]],
        (Some(true), _) => &[&[Debit, Credit, Fee, Collection]],
        _ => &[&[], &[Debit, Refund], &[Credit, Reclaim], &[Debit, Credit, Refund, Reclaim]],
    };
    world.evaluate(Invariant::ExactlyOnce);
    if !allowed.contains(&legs.as_slice()) {
        return Err(Invariant::ExactlyOnce.broken(format!("{request:?} has {legs:?}")));
    }
    let compensations = legs.iter().filter(|it| matches!(it, Refund | Reclaim)).count();
    world.count_of_shards(ShardCase::Compensation, compensations);
    Ok(())
}

/// The totals of the shards and the shards that have failed, as any application gets them.
pub(super) async fn ask_all(world: &World) -> Option<(BTreeMap<String, i64>, Vec<String>)> {
    let ask = async |node: Node| {
        node.import(NAME).even_if_incomplete().ask_all(Total {}, Duration::from_secs(4)).await
    };
    let at = world.pick(&[Application::Report, Application::Teller, world.pick(&world.callees())]);
    let all = world.any(at).call(ask).await?.ok()?;
    Some((all.replies.into_iter().collect(), all.failures.into_iter().map(|it| it.0).collect()))
}

async fn journals(world: &World) -> Option<Journals> {
    let mut all = Journals::new();
    for shard in world.callees() {
        all.insert(shard.name(), events(world, shard).await?);
    }
    Some(all)
}

async fn events(world: &World, application: Application) -> Option<Vec<Posted>> {
    let read = async |node: Node| {
        let (mut events, mut all) = (node.events().local().of::<Posted>(), Vec::new());
        loop {
            let page = events.page(1_000).await.ok()?;
            all.extend(
                page.events.iter().map(|it| it.decode::<Posted>().expect("it has one version")),
            );
            if !page.has_more {
                return Some(all);
            }
            events = events.resume(page.next);
        }
    };
    let mut histories = Vec::new();
    for machine in world.all(application) {
        histories.push(machine.call(read).await??);
    }
    // A follower may lag.
    histories.into_iter().max_by_key(Vec::len)
}
