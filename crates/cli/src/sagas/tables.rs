//! Writes lists of sagas, their groups and the status of one as text.

use catga_operator_api::sagas::{
    FoundSaga, FoundSagas, SagaGroup, SagaGroups, SagaRun, StepStatus,
};

use crate::output::{Row, lines_of, row, table_of};
use crate::search::{progress, table_of_hits};

pub(super) fn list(page: &FoundSagas, sought: &str, are_ended: bool) -> String {
    let table = match &page.items[..] {
        [] if page.next.is_some() => format!("no {sought} so far"),
        [] => format!("no {sought}"),
        items if are_ended => table_of_hits(items.iter().map(ended_row).collect()),
        items => sagas(items),
    };
    match &page.next {
        Some(next) => table + &progress(next, page.complete, page.examined, page.back_to),
        None => table,
    }
}

fn ended_row(saga: &FoundSaga) -> Row {
    row!(saga.summary; command, key, principal, began, ended: saga.ended, outcome: saga.outcome,
        answer_code: saga.answer_code, matched: saga.matched)
}

/// A table of `sagas` in any state.
pub(crate) fn sagas(sagas: &[FoundSaga]) -> String {
    let row = |saga: &FoundSaga| {
        let awaits = (!saga.awaits.is_empty()).then(|| saga.awaits.join(", "));
        let last_error = saga.summary.failures.as_ref().map(|failures| &failures.last_error);
        row!(saga.summary; command, key, principal, state, began, reason, awaits: awaits, outcome: saga.outcome,
            last_error: last_error, matched: saga.matched)
    };
    table_of_hits(sagas.iter().map(row).collect())
}

pub(super) fn groups(found: &SagaGroups) -> String {
    let row = |group: &SagaGroup| row!(group; id, seen, command, state, count, code, since, cause);
    let mut text = if found.groups.is_empty() {
        "no blocked or failing sagas were found".to_owned()
    } else {
        table_of(&Vec::from_iter(found.groups.iter().map(row)))
    };
    if !found.complete {
        text += "\nThe search was cut short, so there are at least these. Narrow it with --command or --key.";
    }
    text
}

pub(super) fn status(saga: &SagaRun) -> String {
    let fields = row!(saga.summary; command, key, principal, state, reason, code, version, run: saga.run, began,
        ended: saga.ended, input: saga.input, answer: saga.answer);
    let steps = Vec::from_iter(saga.steps.iter().enumerate().map(step_row));
    let steps = if steps.is_empty() { "no steps".to_owned() } else { table_of(&steps) };
    let repairs = saga.repairs.iter().map(|repair| row!(repair; at, action, step, operator));
    let repairs = Vec::from_iter(repairs);
    let repairs = if repairs.is_empty() { String::new() } else { table_of(&repairs) };
    format!("{}\n{steps}\n\n{repairs}", lines_of(&fields))
}

fn step_row((index, step): (usize, &StepStatus)) -> Row {
    // These also count the attempts of a finished step.
    let failures = step.compensation_failures.as_ref().or(step.failures.as_ref());
    let attempts = failures.map_or(step.attempts, |failures| failures.count);
    let last_error = step.last_error.as_ref().or(failures.map(|failures| &failures.last_error));
    row!(step; step: index, name, kind, state, target, input, unsettled: step.unsettled.then_some(true), due,
        compensation, compensation_state, compensation_input, attempts: attempts, last_error: last_error)
}
