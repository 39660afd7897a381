//! The users of `orders`. They place and cancel orders, and call `payments` directly.

use std::sync::Arc;

use catga::FaultCode;
use catga::errors::Outcome;
use catga::prelude::*;
use catga_host::Host;

use super::contracts::{Deposit, Refused};
use super::coverage::Case;
use super::machine::Application;
use super::nemesis::Story;
use super::orders::{Cover, Manner, Place};
use super::world::World;
use crate::Invariant;

const USERS: [&str; 2] = ["ann", "bob"];

pub(super) fn deposit_id(user: &str, number: u64) -> u64 {
    let user = USERS.iter().position(|it| *it == user).unwrap_or(USERS.len());
    number * 10 + user as u64
}

/// Runs until it is aborted. Requests that have begun go on.
pub(super) async fn work(world: Arc<World>, story: Story) {
    for number in 1..=u64::MAX {
        drop(world.people.spawn("order", Box::pin(place(world.clone(), number * 2))));
        if story == Story::Rollout {
            drop(world.people.spawn("cover", Box::pin(cover(world.clone(), number * 2 + 1))));
        }
        for user in USERS.into_iter().filter(|_| number % 2 == 0) {
            drop(world.people.spawn("deposit", Box::pin(deposit(world.clone(), user, number))));
        }
        world.host.sleep(world.draw_time(0..3_000)).await;
    }
}

async fn place(world: Arc<World>, id: u64) {
    let (manner, wait_ms) = (world.pick(&Manner::ALL), world.pick(&[15, 400, 1_000, 3_000]));
    let order = Place { id, manner, wait_ms, fails: world.one_in(4) };
    world.host.trace().note(format_args!("{order:?}"));
    world.notes.lock().orders.push(id);
    if world.one_in(5) {
        drop(world.people.spawn("cancel", Box::pin(cancel(world.clone(), id))));
    }
    let send = move |node: Node| async move { node.send(order).key(id.to_string()).await };
    world.any(Application::Orders).call(send).await;
}

async fn cover(world: Arc<World>, id: u64) {
    let cover = Cover { id, wait_ms: world.pick(&[2_000, 15_000, 60_000]) };
    let send = move |node: Node| async move { node.send(cover).key(id.to_string()).await };
    world.any(Application::Orders).call(send).await;
}

async fn cancel(world: Arc<World>, id: u64) {
    world.host.sleep(world.draw_time(0..world.pick(&[200, 5_000]))).await;
    let cancel = move |node: Node| async move {
        node.saga::<Place>(&id.to_string()).cancel("the user has left").await
    };
    if let Some(Ok(())) = world.any(Application::Orders).call(cancel).await {
        world.host.trace().note(format_args!("cancelled order {id}"));
        world.count(Case::Cancel, 1);
    }
}

/// Makes a direct call, and sometimes repeats it under its key.
async fn deposit(world: Arc<World>, user: &'static str, number: u64) {
    let send = move |node: Node| async move {
        node.send(Deposit { number }).key(format!("deposit-{number}")).principal(user).await
    };
    let mut has_run = Some(false);
    for _ in 0..world.draw(1..3) {
        // Nothing is known while the call is under way.
        world.notes.lock().deposits.remove(&deposit_id(user, number));
        let answer = world.any(Application::Orders).call(send).await;
        world.host.trace().note(format_args!("deposit {number} of {user}: {answer:?}"));
        world.evaluate(Invariant::Replies);
        match answer {
            Some(Ok(owner)) if owner == user => {
                world.count(Case::AnsweredCall, 1);
                has_run = Some(true);
            }
            Some(Ok(owner)) => {
                let what = format!("{user} got the answer of {owner} for deposit {number}");
                world.report(Invariant::Replies.broken(what));
            }
            Some(Err(Failure::Fault(fault))) if fault.code() == FaultCode::PayloadMismatch => {
                world.report(Invariant::Replies.broken(format!("{user} got {fault}")));
            }
            Some(Err(Failure::Fault(fault))) if fault.outcome() == Outcome::NotExecuted => {
                world.count(Case::NotExecutedCall, 1);
            }
            Some(Err(Failure::Domain(Refused::Busy))) => {}
            // A delayed attempt may still run once the key has expired or was lost by a restore.
            Some(Err(Failure::Domain(Refused::Declined))) => has_run = has_run.filter(|it| *it),
            Some(Err(Failure::Fault(_))) | None => {
                world.count(Case::CallInDoubt, 1);
                has_run = has_run.filter(|it| *it);
            }
        }
        world.notes.lock().deposits.insert(deposit_id(user, number), has_run);
    }
}
