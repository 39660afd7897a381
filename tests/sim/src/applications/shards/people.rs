//! The clients and the operator of the bank.

use std::sync::Arc;
use std::time::Duration;

use catga::admin::LetterKind;
use catga::prelude::*;
use catga::status::SagaState;
use catga::{FaultCode, Message};
use catga_host::Host;
use parking_lot::Mutex;

use super::bank::{Leg, Order, Post, Transfer};
use crate::Invariant;
use crate::applications::FAULT_TIME_MIN;
use crate::applications::contracts::Refused;
use crate::applications::coverage::ShardCase;
use crate::applications::machine::Application;
use crate::applications::orders::Manner;
use crate::applications::world::World;

/// By the id of their transfer.
pub(super) type Requests = Mutex<Vec<Request>>;

#[derive(Clone, Debug)]
pub(super) struct Request {
    pub(super) transfer: Transfer,
    pub(super) kind: Kind,
    /// None if each attempt goes to any node of any shard.
    teller: Option<Application>,
    /// Whether its answer says that it has taken effect.
    pub(super) counts: Option<bool>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    SagaOfShard,
    SagaOfTeller,
    /// A command with a `Tx`, which posts only the fee.
    Fee,
}

/// Runs until it is aborted. Requests that have begun go on.
pub(super) async fn transfer(world: Arc<World>, requests: Arc<Requests>) {
    use Application::{StaleTeller, Teller};
    let accounts = world.callees().len() as u64 * 3;
    for id in 0..=usize::MAX {
        let transfer = Transfer {
            id,
            from: world.draw(0..accounts),
            to: world.draw(0..accounts),
            cents: world.draw(2..1_000) as i64,
            manner: world.pick(&Manner::ALL),
            wait_ms: world.pick(&[15, 400, 3_000, 15_000]),
            has_children: world.one_in(3),
            fails: world.one_in(6),
        };
        let teller = world.pick(&[None, None, None, Some(Teller), Some(Teller), Some(StaleTeller)]);
        let kind = match teller {
            Some(_) if world.one_in(2) => Kind::SagaOfTeller,
            _ => world.pick(&[Kind::SagaOfShard, Kind::SagaOfShard, Kind::Fee]),
        };
        requests.lock().push(Request { transfer, kind, teller, counts: None });
        drop(world.people.spawn("client", Box::pin(insist(world.clone(), requests.clone(), id))));
        world.host.sleep(world.draw_time(0..1_500)).await;
    }
}

/// Repeats a request under its key until it has two answers, which must agree.
async fn insist(world: Arc<World>, requests: Arc<Requests>, id: usize) {
    let request = requests.lock()[id].clone();
    world.host.trace().note(format_args!("{request:?}"));
    let (mut first, mut former) = (None, None);
    loop {
        let at = request.teller.unwrap_or_else(|| world.pick(&world.callees()));
        let has_moved = former.replace(at).is_some_and(|it| it != at);
        world.count_of_shards(ShardCase::OtherShard, has_moved.into());
        let deadline = Duration::from_millis(world.pick(&[30, 3_000, 10_000]));
        let answer = world.any(at).call(|node| send(node, request.clone(), deadline)).await;
        world.host.trace().note(format_args!("transfer {id} at {at:?}: {answer:?}"));
        if let Some(end) = answer.and_then(|it| end_of(&request, &it))
            && let Some(first) = first.replace(end)
        {
            world.evaluate(Invariant::Replies);
            if first != end {
                let what = format!("transfer {id} has the answers {first:?} and {end:?}");
                world.report(Invariant::Replies.broken(what));
            }
            requests.lock()[id].counts = Some(end == ShardCase::Transfer);
            return world.count_of_shards(end, 1);
        }
        world.host.sleep(world.draw_time(0..3_000)).await;
    }
}

async fn send(node: Node, request: Request, deadline: Duration) -> Answer<(), Refused> {
    let (transfer, key) = (request.transfer, request.transfer.id.to_string());
    match request.kind {
        Kind::SagaOfShard => node.send(transfer).key(key).deadline(deadline).await,
        Kind::SagaOfTeller => node.send(Order(transfer)).key(key).deadline(deadline).await,
        Kind::Fee => node.send(Post(transfer, Leg::Fee)).key(key).deadline(deadline).await,
    }
}

/// How a request has ended, if the answer is final and this request may get it.
fn end_of(request: &Request, answer: &Answer<(), Refused>) -> Option<ShardCase> {
    let has_timeout = matches!(request.transfer.manner, Manner::TimesOut | Manner::Detaches);
    let is_stale = request.teller == Some(Application::StaleTeller);
    match answer {
        Ok(()) => Some(ShardCase::Transfer),
        Err(Failure::Domain(_)) => Some(ShardCase::Declined),
        Err(Failure::Fault(fault)) => match fault.code() {
            FaultCode::SagaFailed if has_timeout => Some(ShardCase::TimedOut),
            FaultCode::SagaCancelled => Some(ShardCase::Cancelled),
            FaultCode::WrongShard | FaultCode::SagaFailed if is_stale => {
                Some(ShardCase::WrongShard)
            }
            _ => None,
        },
    }
}

/// Retries what has failed for longer than the short `retry_period`, and cancels some transfers.
pub(super) async fn operate(world: Arc<World>) {
    loop {
        for &application in &world.applications {
            world.any(application).call(|node| visit(node, world.clone())).await;
        }
        world.host.sleep(Duration::from_secs(3)).await;
    }
}

async fn visit(node: Node, world: Arc<World>) -> Result<(), Fault> {
    for saga in node.sagas().list(None, "", 1_000).await?.items {
        let handle = node.sagas().get(&saga.command, &saga.key, saga.principal.as_deref());
        // A cancel after the faults would hide a lost wake-up.
        let may_cancel = world.host.now() < FAULT_TIME_MIN
            && [Transfer::NAME, Order::NAME].contains(&&*saga.command);
        if matches!(saga.state, SagaState::Paused | SagaState::Stuck) {
            world.host.trace().note(format_args!("operator at {}: {:?}", saga.key, saga.reason));
            handle.retry().await?;
        } else if may_cancel && world.one_in(10) {
            handle.cancel("it looks like fraud").await?;
        }
    }
    for letter in node.letters().with_kinds(&[LetterKind::Send]).all().await? {
        world.host.trace().note(format_args!("operator at {letter:?}"));
        node.letters().retry(&letter.id).await?;
    }
    Ok(())
}
