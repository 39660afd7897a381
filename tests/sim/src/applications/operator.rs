//! The operator of `orders`, who repairs what is paused, stuck or a dead letter, and always tells the truth.

use std::sync::Arc;
use std::time::Duration;

use catga::admin::LetterKind;
use catga::prelude::*;
use catga::status::{CompensationState, SagaState, SagaStatus};
use catga::{FaultCode, Message};
use catga_host::Host;
use serde_json::Value;

use super::contracts::{Credit, Refund, entry_of};
use super::coverage::Case;
use super::ledger::Entry;
use super::machine::Application;
use super::world::World;

const INTERVAL: Duration = Duration::from_secs(2);

/// Runs until the end of the run. A failed action is repeated at the next visit.
pub(super) async fn work(world: Arc<World>) {
    loop {
        let visit = |node| visit(node, world.clone());
        if let Some(Err(fault)) = world.any(Application::Orders).call(visit).await {
            world.host.trace().note(format_args!("operator: {fault}"));
        }
        world.host.sleep(INTERVAL).await;
    }
}

async fn visit(node: Node, world: Arc<World>) -> Result<(), Fault> {
    for saga in node.sagas().list(None, "", 1_000).await?.items {
        if matches!(saga.state, SagaState::Paused | SagaState::Stuck) {
            let status = node.sagas().get(&saga.command, &saga.key, None).status().await?;
            repair_saga(&node, &status, &world).await?;
        }
    }
    for letter in node.letters().with_kinds(&[LetterKind::Send]).all().await? {
        repair_send(&node, letter.id.strip_prefix("send:").expect("of a send"), &world).await?;
    }
    let findings = node.health().findings;
    // Only a restored importer may have missed events.
    let has_missed = findings.iter().any(|it| it.message.contains("has forgotten events"));
    if has_missed && world.ledger.lock().rewound_upto > 0 {
        world.ledger.lock().missed_upto_ms = world.now_ms();
        world.count(Case::MissedEvents, 1);
        node.import(&Application::Payments.name()).resume().await?;
    }
    let is_restored = findings.iter().any(|it| it.code == "import-restored");
    // Jobs must wait however long that takes.
    if is_restored && world.one_in(3) {
        resume_import(&node, &world).await?;
    }
    Ok(())
}

async fn repair_saga(node: &Node, status: &SagaStatus, world: &World) -> Result<(), Fault> {
    let (key, reason) = (&status.summary.key, status.summary.reason.as_deref().unwrap_or_default());
    let saga = node.sagas().get(&status.summary.command, key, None);
    world.host.trace().note(format_args!("operator at order {key}: {reason}"));
    if let Some((command, step)) = expired_job(reason) {
        let id = id_of(status.steps[step].input.as_ref());
        let has_run = match entry_of(command) {
            Some(entry) => world.ledger.lock().stands(entry, id),
            None => world.notes.lock().insured.contains(&id),
        };
        saga.settle(step, has_run.then(|| id.to_string()).as_deref()).await?;
        world.count(if has_run { Case::SettledAsRun } else { Case::SettledAsNotRun }, 1);
        return Ok(());
    }
    let stuck = status.steps.iter().find(|step| {
        step.compensation.as_deref() == Some(Refund::NAME)
            && step.compensation_state == Some(CompensationState::Stuck)
    });
    if let Some(id) = stuck.map(|step| id_of(step.input.as_ref())) {
        world.notes.lock().repaired.insert((Entry::Refunded, id));
        if is_replaced(id) {
            saga.replace(Credit { id }).await?;
            world.count(Case::ReplacedCompensation, 1);
            return Ok(());
        }
    }
    saga.retry().await?;
    world.count(Case::RetriedSaga, 1);
    Ok(())
}

/// True if the operator replaces the stuck refund of this charge, and does not retry it.
pub(super) fn is_replaced(id: u64) -> bool {
    id.is_multiple_of(3) || id.is_multiple_of(5)
}

/// Reads the command and the step from the reason of a saga whose job has expired.
fn expired_job(reason: &str) -> Option<(&str, usize)> {
    let (command, rest) =
        reason.split_once("` of step ").filter(|_| reason.contains("sagas settle"))?;
    Some((command.rsplit('`').next()?, rest.split(' ').next()?.parse().ok()?))
}

async fn repair_send(node: &Node, name: &str, world: &World) -> Result<(), Fault> {
    let send = node.sends().get(name).await?;
    world.host.trace().note(format_args!("operator at {send:?}"));
    let entry = entry_of(&send.command).expect("each send books an entry");
    let id = id_of(send.payload.as_ref());
    if send.last_error.is_some_and(|error| error.starts_with(FaultCode::Expired.as_str())) {
        if !world.ledger.lock().has(entry, id) {
            world.notes.lock().discarded.insert((entry, id));
        }
        world.count(Case::ExpiredSend, 1);
        return node.sends().discard(name).await;
    }
    world.notes.lock().repaired.insert((entry, id));
    world.count(Case::RetriedSend, 1);
    node.sends().retry(name).await
}

async fn resume_import(node: &Node, world: &World) -> Result<(), Fault> {
    let import = node.import(&Application::Payments.name());
    let lost = import.lost().await?;
    world.host.trace().note(format_args!("operator resumes after {lost:?}"));
    {
        let mut notes = world.notes.lock();
        notes.lost_orders.extend(lost.steps.iter().filter_map(|it| it.key.parse::<u64>().ok()));
        notes.lost_copies = notes.lost_copies.max(lost.copied_effects);
    }
    world.ledger.lock().are_jobs_held = false;
    import.resume().await.map(drop)
}

fn id_of(command: Option<&Value>) -> u64 {
    command.and_then(|it| it["id"].as_u64()).expect("the status shows the command")
}
