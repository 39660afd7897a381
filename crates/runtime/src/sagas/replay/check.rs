//! Replays one saga without running a step, to tell whether this build can go on with it.

use std::sync::Arc;

use catga_core::saga::Action;

use super::function::Function;
use crate::command::catalog::Catalog;
use crate::sagas::records::event::StepKind;
use crate::sagas::records::instance::Instance;
use crate::sagas::records::run_history::RunOutcome;
use crate::sagas::records::upcast::{current_result, result_in_doubt};

/// Returns the reason for which `saga` would pause. Suspected renames of steps and ids go to `warnings`, and those of
/// fields to `doubt`.
pub(crate) fn check(
    catalog: &Arc<Catalog>,
    saga: &Instance,
    build: Option<u64>,
    warnings: &mut Vec<String>,
    doubt: &mut dyn FnMut(crate::Finding),
) -> Result<(), String> {
    let history = &saga.history;
    let may_run = history.steps.iter().filter(|step| match history.outcome {
        Some(_) => history.needs_compensation(step),
        None => step.compensation.is_none(),
    });
    for command in may_run.filter_map(|step| step.plan.compensation.as_ref()) {
        catalog.check_compensation(command)?;
    }
    match &history.outcome {
        Some(RunOutcome::Answered(_)) => return Ok(()),
        Some(RunOutcome::Continued(input)) => return catalog.entry_of(input).map(drop),
        None => {}
    }
    let mut function = Function::start(catalog, saga, build).map_err(|block| block.reason)?;
    function.claimed = Some(Vec::new());
    function.replay(history).map_err(|block| block.reason)?;
    let claimed = function.claimed.iter().flatten();
    claimed.filter_map(|(step, request)| result_in_doubt(history, *step, request)).for_each(doubt);
    *warnings = function.suspected_renames(history);
    for step in function.open.keys().map(|number| history.step(*number)) {
        if let Some(deferred) = &step.deferred {
            current_result(catalog, &step.plan, deferred)?;
        }
    }
    let open = function
        .open
        .iter()
        .filter(|(step, _)| history.step(**step).plan.kind() != StepKind::Child);
    for request in function.new.values().chain(open.map(|(_, (_, request))| request)) {
        if let Action::Command(command) = &request.action {
            catalog.get(&command.name)?;
        }
    }
    let mut compensations =
        function.new.values().filter_map(|request| request.compensation.as_ref());
    compensations.try_for_each(|command| catalog.check_compensation(&command.into()))
}
