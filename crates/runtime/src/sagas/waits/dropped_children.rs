//! Reports an event that a child does not get because an earlier child, whose answer nobody has, has got it.
//!
//! The event cannot be given back: the earlier child may still use it while the later one begins.

use std::collections::BTreeSet;

use catga_core::{Fault, FaultCode, Offset, payload_hash};
use catga_journal::{Filter, Journal};
use parking_lot::Mutex;

use crate::FindingCode;
use crate::sagas::records::event::{
    COMPLETED, EventCursor, Plan, ResultKind, SagaChange, SagaEvent, StepKind, StoredResult,
};
use crate::sagas::records::instance::Instance;
use crate::sagas::replay::function::Function;
use crate::sagas::{CompensationState, PREFIX, SagaId, SagaRuntime};
use crate::scheduler::Scheduler;
use crate::scheduler::listing::RecordScan;

/// The events of a parent that are searched for the end of a step. A limit keeps the cost of many parallel children
/// from growing with their square.
const SEARCHED_MAX: usize = 64;

/// The dropped children with one event that each later child checks. Only one later child checks the others.
const RECHECKED_MAX: usize = 2;

/// The most [`LongChecks`]. With more, all are dropped, which may repeat each of them once.
const LONG_CHECKS_MAX: usize = 4096;

/// The events whose check has gone beyond [`RECHECKED_MAX`] children, by the prefix of their records.
#[derive(Debug, Default)]
pub(crate) struct LongChecks(Mutex<BTreeSet<u64>>);

impl LongChecks {
    /// False if another child has begun this check.
    fn begin(&self, prefix: &str) -> bool {
        let mut begun = self.0.lock();
        if begun.len() == LONG_CHECKS_MAX {
            begun.clear();
        }
        begun.insert(payload_hash(prefix.as_bytes()))
    }
}

/// Checks the `event` after which the wait `plan` of the child `saga` begins. It may be stored under any of `names`.
pub(crate) async fn check_inherited(
    sagas: &SagaRuntime,
    saga: &Instance,
    (plan, names): (&Plan, &[&str]),
    event: EventCursor,
) -> Result<(), Fault> {
    let scheduler = &*sagas.scheduler;
    let node = &scheduler.node;
    let mut dropped_by = None;
    let journal = &*node.journal;
    for name in names {
        let prefix = saga.prefix_of_event(&plan.cursor_name(name), event);
        let mut scan = RecordScan::new(journal, &prefix, "");
        let mut checked = 0;
        while let Some(found) = scan.next::<EventCursor>().await? {
            if checked == RECHECKED_MAX && !sagas.long_checks.begin(&prefix) {
                return Ok(());
            }
            checked += 1;
            // A child stores the cursor in the effect that has the result of its wait.
            let before = Offset(found.offset.0.saturating_sub(1));
            let page = journal.page(before, &Filter::Names(&[COMPLETED]), 1).await?;
            let result = page.events.first().filter(|it| it.meta.position.offset == found.offset);
            match result.and_then(|it| it.meta.stream.as_str().strip_prefix(PREFIX)) {
                Some(job) if is_lost(scheduler, saga, job, (&plan.target, event)).await? => {
                    dropped_by = Some(SagaId::of_job(job));
                }
                _ => return Ok(()),
            }
        }
    }
    if let Some(other) = dropped_by {
        let message = format!(
            "saga {} does not get the event `{}` of {}, since saga {other} has got it for a child that was abandoned, \
             timed out or cancelled; keep that child outside of its loop, or give its wait a name if that is intended",
            saga.id, plan.operation, plan.target
        );
        let finding = FindingCode::SagaEventDropped.finding(message);
        node.findings.warn(finding.with("command", &saga.history.began.input.name));
    }
    Ok(())
}

/// True if the child `job` or a descendant has got an event of which only its answer is left.
pub(crate) async fn answer_holds_event(scheduler: &Scheduler, job: &str) -> Result<bool, Fault> {
    let mut next = Some(SagaId::of_job(job));
    while let Some(id) = next.take() {
        let Some(saga) = Instance::load(scheduler.journal(), &id).await? else {
            break;
        };
        // Each check may be a replay, so only the last wait gets one.
        let mut steps = saga.history.steps.iter();
        let last = steps.rposition(|it| it.plan.kind().is_wait() && it.has_succeeded());
        if let Some(last) = last.filter(|last| !is_used(scheduler, &saga, *last as u32)) {
            let plan = &saga.history.steps[last].plan;
            if plan.kind() == StepKind::Event {
                return Ok(true);
            }
            next = Some(SagaId::of_job(&plan.target));
        }
    }
    Ok(false)
}

/// Follows `event` from the saga `job`, which has got it, towards the ancestors of `heir`. True if it ends unused in
/// a saga that was dropped.
async fn is_lost(
    scheduler: &Scheduler,
    heir: &Instance,
    job: &str,
    (stream, event): (&str, EventCursor),
) -> Result<bool, Fault> {
    let journal = scheduler.journal();
    let own = [Some(heir.id.job()), heir.history.began.parent.as_deref(), Some(heir.family())];
    let mut path = Vec::<(Instance, u32)>::new();
    let mut next = Some(job.to_owned());
    while let Some(job) = next.take().filter(|job| !own.contains(&Some(job.as_str()))) {
        let Some(saga) = Instance::load(journal, &SagaId::of_job(&job)).await? else { break };
        let step = saga.history.steps.iter().position(|step| match path.last() {
            Some((child, _)) => step.plan.target == child.id.job(),
            None => {
                step.plan.target == stream
                    && step.completion.as_ref().is_some_and(|it| it.result.event == Some(event))
            }
        });
        let Some(step) = step else { break };
        let is_dropped = is_cancelled(journal, &saga).await? || is_unheard(journal, &saga).await?;
        next.clone_from(&saga.history.began.parent);
        path.push((saga, step as u32));
        if is_dropped {
            return Ok(!path.iter().any(|(saga, step)| is_used(scheduler, saga, *step)));
        }
    }
    Ok(false)
}

async fn is_cancelled(journal: &dyn Journal, saga: &Instance) -> Result<bool, Fault> {
    Ok(match saga.history.answer() {
        Some(answer) => {
            answer.kind() == ResultKind::Fault
                && answer.whole_fault().code() == FaultCode::SagaCancelled
        }
        None => journal.record(&saga.id.cancel_key()).await?.is_some(),
    })
}

/// True if the parent has stopped waiting for `child`, which may have answered before it could be cancelled.
async fn is_unheard(journal: &dyn Journal, child: &Instance) -> Result<bool, Fault> {
    let began = &child.history.began;
    let Some((parent, start)) = began.parent.as_ref().zip(began.events_from) else {
        return Ok(false);
    };
    let parent = SagaId::of_job(parent);
    let before = start.saturating_sub(1);
    let mut step = None;
    let page = journal.stream_page(parent.stream(), Offset(before), SEARCHED_MAX).await?;
    for event in page.events.iter().take(SEARCHED_MAX) {
        let event = SagaEvent::of(event)?;
        let is_own = step == Some(event.step);
        match event.change {
            Some(SagaChange::Planned(plan)) if plan.target == child.id.job() => {
                step = Some(event.step);
            }
            Some(SagaChange::Completed(result)) if is_own => return Ok(result.is_timeout()),
            Some(SagaChange::Abandoned(())) if is_own => return Ok(true),
            Some(SagaChange::Answered(_) | SagaChange::Continued(_)) if step.is_some() => {
                return Ok(true);
            }
            _ => {}
        }
    }
    Ok(false)
}

/// True if the result of `wait` may be dropped, or has led to a call or a command whose effect stays.
fn is_used(scheduler: &Scheduler, saga: &Instance, wait: u32) -> bool {
    let history = &saga.history;
    let plan = &history.step(wait).plan;
    if plan.kind() == StepKind::Event && plan.name.is_some() {
        return true;
    }
    let has_replied = history.answer().is_some_and(StoredResult::is_success);
    let stays = |number: &u32| {
        let step = history.step(*number);
        // A cancel lets a running attempt finish.
        let is_running = step.is_open()
            && history.outcome.is_none()
            && step.plan.kind() != StepKind::Child
            && saga.failures.get(*number).is_none();
        let is_kept = step.compensation == Some(CompensationState::NotNeeded);
        step.plan.has_effect()
            && (step.has_succeeded() || is_running)
            && (step.plan.compensation.is_none() || is_kept || has_replied)
    };
    let steps: Vec<_> = (wait + 1..history.steps.len() as u32).filter(stays).collect();
    !steps.is_empty() && Function::needs_result(scheduler, saga, wait, &steps)
}
