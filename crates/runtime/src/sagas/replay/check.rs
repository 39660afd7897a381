//! Replays one saga without running a step, to tell whether this build can go on with it.
//!
//! A node does this for the open sagas when it starts. So an operator learns at once that a release has removed a
//! handler or renamed a step, and not only when the saga wakes up a week later.

use std::sync::Arc;

use catga_vocabulary::saga::Action;

use super::function::Function;
use crate::command::catalog::Catalog;
use crate::sagas::records::event::StepKind;
use crate::sagas::records::instance::Instance;
use crate::sagas::records::run_history::{RunHistory, RunOutcome};
use crate::sagas::records::upcast::{check_commands, current_result};

/// Checks that this build can continue `saga`. The error is the reason why the saga would be blocked.
///
/// What may pause the saga later, depending on results that it does not have yet, is put into `warnings`.
pub(crate) fn check(
    catalog: &Arc<Catalog>,
    saga: &Instance,
    build: Option<u64>,
    warnings: &mut Vec<String>,
) -> Result<(), String> {
    let history = &saga.history;
    check_recorded_compensations(catalog, history)?;

    // A function that has ended is never replayed again.
    match &history.outcome {
        Some(RunOutcome::Answered(_)) => return Ok(()),
        Some(RunOutcome::Continued(input)) => return catalog.check_stored(input),
        None => {}
    }

    check_commands(catalog, history)?;
    let mut function = Function::start(catalog, saga, build).map_err(|block| block.reason)?;
    function.claims = Some(Vec::new());
    let answer = function.replay(history).map_err(|block| block.reason)?;
    function.check_dropped_events(history).map_err(|block| block.reason)?;

    warnings.clear();
    if !function.has_ended(answer.as_ref()) {
        warnings.extend(function.foresee_renames(history)?);
        warnings.extend(function.foresee_renamed_id(history));
        warnings.extend(function.former_drop(history));
    }
    if let Some(number) = function.reordered {
        warnings.push(format!(
            "the function asks for the step `{}` with a list in another order, and gets the recorded result",
            history.step(number).plan.label()
        ));
    }

    check_next_steps(catalog, &function, history)
}

/// Fails if this build could not run a recorded compensation that may still be needed.
fn check_recorded_compensations(catalog: &Catalog, history: &RunHistory) -> Result<(), String> {
    let may_be_compensated = history.steps.iter().filter(|step| match history.outcome {
        Some(_) => history.needs_compensation(step),
        None => step.compensation.is_none(),
    });
    for command in may_be_compensated.filter_map(|step| step.plan.compensation.as_ref()) {
        catalog.check_compensation(command)?;
    }
    Ok(())
}

/// Fails if this build could not go on with the open steps and the new requests of the replayed `function`.
fn check_next_steps(
    catalog: &Catalog,
    function: &Function,
    history: &RunHistory,
) -> Result<(), String> {
    // Check that the deferred results (which arrived while the function did not await their steps) can be upcast. The
    // replay has not read them, since it delivers only the results of completed steps.
    for step in function.open.keys().map(|number| history.step(*number)) {
        if let Some(deferred) = &step.deferred {
            current_result(catalog, &step.plan, deferred)?;
        }
    }

    // An open child has begun already. Its parent only waits for the answer, and needs no handler for it.
    let is_child = |number: u32| history.step(number).plan.kind() == StepKind::Child;
    let open = function.open.iter().filter(|(number, _)| !is_child(**number));
    let open_requests = open.map(|(_, open)| &open.request);
    for request in function.new.values().chain(open_requests) {
        if let Action::Command(command) = &request.action {
            catalog.get(&command.name)?;
        }
    }

    for command in function.new.values().filter_map(|request| request.compensation.as_ref()) {
        catalog.check_compensation(&command.into())?;
    }
    Ok(())
}
