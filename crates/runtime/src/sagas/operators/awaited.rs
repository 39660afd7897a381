//! Says what an open saga waits for, such as `event order.paid` or `retry charge`, for a list of sagas.
//!
//! Loading the whole run of each listed saga would be too slow. So this reads the saga's stream backwards, a page at a
//! time, and stops after the first page that contains an unfinished step. Older unfinished steps may be left out.

use std::collections::BTreeSet;

use catga_journal::Journal;
use catga_vocabulary::{Fault, Offset};

use crate::sagas::records::event::{Plan, SagaChange, SagaEvent, StepKind};
use crate::sagas::{SagaId, SagaRecord};

/// The number of events in one read.
const EVENTS_PER_READ: usize = 32;

/// At most this many waits are listed for one saga.
const WAITS_MAX: usize = 4;

/// Computes [`FoundSaga::awaits`](crate::sagas::FoundSaga::awaits) for the saga `id`.
pub(super) async fn awaited(
    journal: &dyn Journal,
    id: &SagaId,
    record: &SagaRecord,
) -> Result<Vec<String>, Fault> {
    // A paused or stuck saga waits for an operator, and not for a step.
    if record.block.is_some() {
        return Ok(Vec::new());
    }

    let mut waits = BTreeSet::new();
    // Reading backwards, the end of a step comes before its plan.
    let mut ended_steps = BTreeSet::new();
    let mut before = Offset(u64::MAX);
    'run: while waits.is_empty() && before.0 > 1 {
        let page = journal.stream_page_before(id.stream(), before, EVENTS_PER_READ).await?;
        // An event that cannot be decoded is left out.
        for SagaEvent { step, change, .. } in page.events.iter().flat_map(SagaEvent::of) {
            match change {
                // Older events belong to earlier runs.
                Some(SagaChange::Began(_)) => break 'run,
                Some(
                    SagaChange::Completed(_) | SagaChange::Deferred(_) | SagaChange::Abandoned(()),
                ) => {
                    ended_steps.insert(step);
                }
                Some(SagaChange::Planned(plan)) if is_failing(record, step) => {
                    waits.insert(format!("retry {}", retried_name(record, &plan)));
                }
                Some(SagaChange::Planned(plan))
                    if is_awaited(record, &plan) && !ended_steps.contains(&step) =>
                {
                    waits.insert(format!("{} {}", plan.kind().as_str(), plan.label()));
                }
                _ => {}
            }
        }
        before = page.upto;
    }
    Ok(waits.into_iter().take(WAITS_MAX).collect())
}

/// True if the last attempt at `step`, or at its compensation, has failed.
fn is_failing(record: &SagaRecord, step: u32) -> bool {
    record.failures.iter().any(|failing| failing.step == step && failing.failures.attempts > 0)
}

/// The name of what a failing step retries: its compensation if the saga is compensating, or else the step itself.
fn retried_name<'a>(record: &SagaRecord, plan: &'a Plan) -> &'a str {
    match &plan.compensation {
        Some(compensation) if record.is_compensating => &compensation.name,
        _ => plan.label(),
    }
}

/// True if the saga waits for the end of a step with this `plan`. While it compensates, it waits only for child sagas.
fn is_awaited(record: &SagaRecord, plan: &Plan) -> bool {
    plan.kind().has_result() && (!record.is_compensating || plan.kind() == StepKind::Child)
}
