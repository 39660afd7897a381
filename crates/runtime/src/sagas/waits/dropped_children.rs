//! Finds an event that a child saga misses because an earlier child received the event, and the parent then dropped
//! that child.
//!
//! Suppose a parent loops, and begins a child with a timeout in each iteration. The first child receives `Paid`, and
//! times out before it can act on the payment. The second child never gets that `Paid`, since it inherits the
//! [cursors](super::cursors) that say which events its *family* (the topmost saga and its descendants) has already
//! received.
//!
//! The event cannot be given to the second child, since the first may still be using it when the second begins. So
//! the second child pauses.

use catga_journal::{Filter, Journal};
use catga_vocabulary::{Fault, FaultCode, Offset};

use crate::sagas::records::event::{
    COMPLETED, EventCursor, Plan, ResultKind, SagaChange, SagaEvent, StepKind, StoredResult,
};
use crate::sagas::records::instance::Instance;
use crate::sagas::replay::function::Function;
use crate::sagas::{CompensationState, PREFIX, SagaId};
use crate::scheduler::Scheduler;
use crate::scheduler::listing::RecordScan;

/// `is_given_up_by_parent` reads at most this many of the parent's events to find how a child's step has ended. Without
/// a limit, the cost of many parallel children would grow with the square of their number.
const SEARCHED_MAX: usize = 64;

/// Many children may have received the same event, and as many later ones may skip it. Each of those checks at most
/// this many receivers, and takes the event for lost if they have all lost it.
const RECEIVERS_MAX: usize = 2;

/// A saga that has received an event, or an ancestor of that saga, to which the event may have been passed up in an
/// answer.
struct Holder {
    saga: Instance,
    /// The step that waits for the event, or for the child that holds the event.
    wait: u32,
}

/// True if the child `saga` skips `event` although the sagas that received the event were dropped without using it.
///
/// `event` is the cursor that `saga` has inherited: the wait `plan` sees only later events. `names` are the current and
/// former names of the awaited event.
pub(crate) async fn is_lost_with_child(
    scheduler: &Scheduler,
    saga: &Instance,
    plan: &Plan,
    names: &[&str],
    event: EventCursor,
) -> Result<bool, Fault> {
    let journal = scheduler.journal();

    let mut losers = 0;
    for name in names {
        // Each saga of the family that has received the event has a record below this prefix.
        let prefix = saga.prefix_of_event(&plan.cursor_name(name), event);
        let mut scan = RecordScan::new(journal, &prefix, "");
        while losers < RECEIVERS_MAX
            && let Some(found) = scan.next::<EventCursor>().await?
        {
            // The key of the record has only a hash of the receiver's name. But a child writes the record in the effect
            // that has the result of its wait, so the stream of that result names the receiver.
            let before = Offset(found.offset.0.saturating_sub(1));
            let page = journal.page(before, &Filter::Names(&[COMPLETED]), 1).await?;
            let result =
                page.events.first().filter(|result| result.meta.position.offset == found.offset);
            let receiver =
                result.and_then(|result| result.meta.stream.as_str().strip_prefix(PREFIX));

            if let Some(receiver) = receiver
                && is_lost(scheduler, saga, receiver, &plan.target, event).await?
            {
                losers += 1;
            } else {
                // This receiver may have used the event, so skipping it is no mistake.
                return Ok(false);
            }
        }
    }
    Ok(losers > 0)
}

/// True if the child `name`, or one of its descendants, has received an event and has used it for nothing but its
/// answer. If the parent drops that answer, the event is lost.
pub(crate) async fn answer_has_event(scheduler: &Scheduler, name: &str) -> Result<bool, Fault> {
    let mut next = Some(SagaId::named(name));
    while let Some(id) = next.take() {
        let Some(saga) = Instance::load(scheduler.journal(), &id).await? else { break };

        // Check only the last successful wait, since `is_used` is costly: it may replay the function.
        let mut steps = saga.history.steps.iter();
        let last_wait = steps.rposition(|step| step.plan.kind().is_wait() && step.has_succeeded());
        if let Some(wait) = last_wait
            && !is_used(scheduler, &saga, wait as u32)
        {
            let plan = &saga.history.steps[wait].plan;
            if plan.kind() == StepKind::Event {
                return Ok(true);
            }
            // The unused result is the answer of a child, which may in turn hold an event.
            next = Some(SagaId::named(&plan.target));
        }
    }
    Ok(false)
}

/// True if the saga `receiver` has received `event` from `stream`, and the event was then lost, unused, with a saga
/// that was dropped.
///
/// A child may pass an event on to its parent in its answer. So this walks up from `receiver` to the first saga that
/// was dropped, and checks that no saga on the way has used the event. `heir` is the later child that skips the event.
async fn is_lost(
    scheduler: &Scheduler,
    heir: &Instance,
    receiver: &str,
    stream: &str,
    event: EventCursor,
) -> Result<bool, Fault> {
    let journal = scheduler.journal();
    let heirs_line =
        [Some(heir.id.name()), heir.history.began.parent.as_deref(), Some(heir.family())];

    let mut holders = Vec::<Holder>::new();
    let mut next = Some(receiver.to_owned());
    while let Some(name) = next.take() {
        // An event that has reached the heir, its parent or the root is not lost with a child.
        if heirs_line.contains(&Some(name.as_str())) {
            break;
        }
        let Some(saga) = Instance::load(journal, &SagaId::named(&name)).await? else { break };

        let wait = saga.history.steps.iter().position(|step| match holders.last() {
            Some(child) => step.plan.target == child.saga.id.name(),
            None => {
                let completion = step.completion.as_ref();
                step.plan.target == stream
                    && completion.is_some_and(|completion| completion.result.event == Some(event))
            }
        });
        // Give up if no step matches. The step is then forgotten, or belongs to an earlier run.
        let Some(wait) = wait else { break };

        let is_dropped =
            is_cancelled(journal, &saga).await? || is_given_up_by_parent(journal, &saga).await?;
        next.clone_from(&saga.history.began.parent);
        holders.push(Holder { saga, wait: wait as u32 });
        if is_dropped {
            let was_used =
                holders.iter().any(|holder| is_used(scheduler, &holder.saga, holder.wait));
            return Ok(!was_used);
        }
    }
    Ok(false)
}

/// True if `saga` has answered `saga-cancelled`, or has not answered yet and has a request to cancel.
async fn is_cancelled(journal: &dyn Journal, saga: &Instance) -> Result<bool, Fault> {
    Ok(match saga.history.answer() {
        Some(answer) => {
            answer.kind() == ResultKind::Fault
                && answer.whole_fault().code() == FaultCode::SagaCancelled
        }
        None => journal.record(&saga.id.cancel_key()).await?.is_some(),
    })
}

/// True if the parent has stopped waiting for `child` without getting its answer.
///
/// [`is_cancelled`] does not cover this case, since the child may have answered before the parent could cancel it.
async fn is_given_up_by_parent(journal: &dyn Journal, child: &Instance) -> Result<bool, Fault> {
    let began = &child.history.began;
    let Some((parent, start)) = began.parent.as_ref().zip(began.events_from) else {
        return Ok(false);
    };

    // The parent has planned the child's step in the effect that began the child, so the search begins there.
    let parent = SagaId::named(parent);
    let before = start.saturating_sub(1);
    let events = journal.first_events(parent.stream(), Offset(before), SEARCHED_MAX).await?;

    let mut step_of_child = None;
    for event in &events {
        let event = SagaEvent::of(event)?;
        let is_about_child = step_of_child == Some(event.step);
        match event.change {
            Some(SagaChange::Planned(plan)) if plan.target == child.id.name() => {
                step_of_child = Some(event.step);
            }
            // Any result but a timeout is the answer of the child.
            Some(SagaChange::Completed(result)) if is_about_child => {
                return Ok(result.is_timeout());
            }
            Some(SagaChange::Abandoned(())) if is_about_child => return Ok(true),
            // The parent's function has ended while the step was still open.
            Some(SagaChange::Answered(_) | SagaChange::Continued(_)) if step_of_child.is_some() => {
                return Ok(true);
            }
            _ => {}
        }
    }
    Ok(false)
}

/// True if the result of the step `wait` has led to a call or a command that will not be compensated.
fn is_used(scheduler: &Scheduler, saga: &Instance, wait: u32) -> bool {
    let history = &saga.history;
    let has_replied = history.answer().is_some_and(StoredResult::is_success);
    let has_lasting_effect = |number: &u32| {
        let step = history.step(*number);
        // A running attempt counts as a success, since a cancel lets it finish.
        let is_running = step.is_open()
            && history.outcome.is_none()
            && step.plan.kind() != StepKind::Child
            && saga.failures.get(*number).is_none();
        let is_kept = step.compensation == Some(CompensationState::NotNeeded);
        let is_never_compensated = step.plan.compensation.is_none() || is_kept || has_replied;
        step.plan.has_effect() && (step.has_succeeded() || is_running) && is_never_compensated
    };
    let later_steps = wait + 1..history.steps.len() as u32;
    let lasting_steps: Vec<_> = later_steps.filter(has_lasting_effect).collect();

    // A later step may be independent of the wait, for example in another branch of a `join`. To find out, replay the
    // function without the wait's result, and see whether it still asks for those steps.
    !lasting_steps.is_empty() && Function::needs_result(scheduler, saga, wait, &lasting_steps)
}
