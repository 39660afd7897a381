//! Connects a worker with the circuit breakers and rate limits that its handler meets.
//!
//! Only an attempt shows which system a work item calls. A guard notes its refusal here, and the worker then
//! [parks](super::waiting_room) the item at that guard's gate. The item's next worker brings a [`Turn`] with it.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use super::gate::{Callee, Gate, Need};
use super::turnstile::{Turn, Turnstile};
use crate::base::attempt_failure::{AttemptFailure, FailureKind};

/// Enough for the parallel steps of a saga. Older refusals are those that a handler has ignored.
const REFUSALS_MAX: usize = 1024;

tokio::task_local! {
    static NOTES: RefCell<Notes>;
}

#[derive(Default)]
struct Notes {
    may_park: bool,
    turns: Vec<Turn>,
    /// The gates that have refused a call, each with the milliseconds for which it has postponed the attempt.
    refusals: VecDeque<(u128, Arc<Gate>)>,
    awaited: Option<Callee>,
}

/// Runs the `work` of a worker. Without `may_park`, no refusal is noted, so the work item is postponed in the journal.
pub(super) fn scope<F: Future>(
    may_park: bool,
    turn: Option<Turn>,
    work: F,
) -> impl Future<Output = F::Output> {
    let notes = Notes { may_park, turns: Vec::from_iter(turn), ..Notes::default() };
    NOTES.scope(RefCell::new(notes), work)
}

fn with_notes<T>(change: impl FnOnce(&mut Notes) -> T) -> Option<T> {
    NOTES.try_with(|notes| change(&mut notes.borrow_mut())).ok()
}

/// True if the calling code is a work item that is parked after a refusal. A delivery to a subscriber is not.
pub(crate) fn may_park() -> bool {
    with_notes(|notes| notes.may_park).unwrap_or(false)
}

/// Gives the current work item a further turn.
pub(crate) fn add_turn(turn: Turn) {
    with_notes(|notes| notes.turns.push(turn));
}

/// True if the current work item has a turn that it has not used yet.
pub(crate) fn has_turn() -> bool {
    with_notes(|notes| !notes.turns.is_empty()).unwrap_or(false)
}

/// Takes the current work item's turn at `turnstile`, if it has one.
pub(crate) fn take_turn(turnstile: &Arc<Turnstile>) -> Option<Turn> {
    with_notes(|notes| {
        let index = notes.turns.iter().position(|turn| turn.is_at(turnstile))?;
        Some(notes.turns.swap_remove(index))
    })?
}

/// Notes that the guard of `gate` has postponed the current attempt by `wait`.
pub(crate) fn note(gate: &Arc<Gate>, wait: Duration) {
    with_notes(|notes| {
        if notes.refusals.len() == REFUSALS_MAX {
            notes.refusals.pop_front();
        }
        if notes.may_park {
            notes.refusals.push_back((millis(wait), Arc::clone(gate)));
        }
    });
}

/// The gate whose refusal has caused `error`. `None` if something else has asked for a longer wait.
///
/// An attempt is postponed by the longest wait that was asked for. So that time identifies the refusal, even among
/// those of the parallel steps of a saga.
pub(crate) fn guard_of(error: &AttemptFailure) -> Option<Callee> {
    let FailureKind::Postponed(wait) = error.kind else { return None };
    if error.hints().wait() > wait {
        return None;
    }
    let (_, gate) = with_notes(|notes| {
        let index = notes.refusals.iter().rposition(|(ms, _)| *ms == millis(wait))?;
        notes.refusals.remove(index)
    })??;
    Some(Callee { gate, need: Need::Readiness })
}

/// Notes that the work item has recorded nothing, and must be parked for `callee`.
pub(crate) fn set_awaited(callee: Callee) {
    with_notes(|notes| notes.awaited = Some(callee));
}

/// Takes what [`set_awaited`] has noted.
pub(crate) fn take_awaited() -> Option<Callee> {
    with_notes(|notes| notes.awaited.take())?
}

/// Rounds as `CallSite::postpone` does.
fn millis(wait: Duration) -> u128 {
    wait.as_nanos().div_ceil(1_000_000).max(1)
}
