//! Says what an open saga waits for. It reads back from the last event, since a list cannot load each run.

use catga_core::sorted::VecSet;
use catga_core::{Fault, Offset};
use catga_journal::Journal;

use crate::sagas::records::event::{SagaChange, SagaEvent, StepKind};
use crate::sagas::{SagaId, SagaRecord};

/// The number of events in one read, and the most waits that are named.
const EVENTS: usize = 32;
const WAITS_MAX: usize = 4;

/// See [`FoundSaga::awaits`](crate::sagas::FoundSaga::awaits).
pub(crate) async fn awaited(
    journal: &dyn Journal,
    id: &SagaId,
    record: &SagaRecord,
) -> Result<Vec<String>, Fault> {
    let mut waits = VecSet::new();
    let mut closed = VecSet::new();
    let mut before = Offset(u64::MAX);
    'run: while waits.is_empty() && before.0 > 1 && record.block.is_none() {
        let page = journal.stream_page_before(id.stream(), before, EVENTS).await?;
        for SagaEvent { step, change, .. } in page.events.iter().flat_map(SagaEvent::of) {
            let is_failing =
                record.failures.iter().any(|it| it.step == step && it.failures.attempts > 0);
            match change {
                Some(SagaChange::Began(_)) => break 'run,
                Some(
                    SagaChange::Completed(_) | SagaChange::Deferred(_) | SagaChange::Abandoned(()),
                ) => closed.insert(step),
                Some(SagaChange::Planned(plan)) if is_failing => {
                    let undo = plan.compensation.as_ref().filter(|_| record.is_compensating);
                    waits.insert(format!("retry {}", undo.map_or(plan.label(), |it| &it.name)))
                }
                Some(SagaChange::Planned(plan))
                    if plan.kind().has_result() && !closed.contains(&step) =>
                {
                    let is_awaited = !record.is_compensating || plan.kind() == StepKind::Child;
                    is_awaited && waits.insert(format!("{} {}", plan.kind().as_str(), plan.label()))
                }
                _ => continue,
            };
        }
        before = page.upto;
    }
    Ok(waits.into_iter().take(WAITS_MAX).collect())
}
