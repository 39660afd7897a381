//! Rewrites a saga's wait records if another build has written them.
//!
//! A wait record lists the names of the awaited events, but those names can differ between builds. So if another build
//! wrote the record, this node wakes the saga for every event of the stream. *Renewing* the record, which means
//! rewriting it with this build's names, stops those needless wake-ups.

use catga_vocabulary::Fault;

use super::matcher_of;
use crate::command::stored::{encode, read};
use crate::sagas::SagaRuntime;
use crate::sagas::records::event::StepKind;
use crate::sagas::records::instance::Instance;
use crate::sagas::replay::function::Function;
use crate::sagas::waits::event_waits::{WaitRecord, build_of_waits, wait_key};

/// Adds the renewed records to the saga's next effect. Returns true if one of the renewed waits is among the function's
/// open steps.
pub(super) async fn renew_waits(
    sagas: &SagaRuntime,
    saga: &mut Instance,
    function: Option<&mut Function>,
) -> Result<bool, Fault> {
    let Instance { id, history, pending, has_former_waits, .. } = saga;
    // Clear `has_former_waits`, so that the records are checked only once. Skip a run whose function has ended, since
    // it has no wait records left.
    if !std::mem::take(has_former_waits) || history.outcome.is_some() {
        return Ok(false);
    }

    let journal = sagas.scheduler.journal();
    let mut holds_renewed_wait = false;
    for (step, number) in history.steps.iter().zip(0..) {
        if step.plan.kind() != StepKind::Event || !step.is_open() {
            continue;
        }
        let key = wait_key(&step.plan.target, number, id);
        let Some((offset, record)) = read::<WaitRecord>(journal, &key).await? else { continue };

        let matcher = matcher_of(function.as_deref(), number);
        if let Some(renewed) = record.renewed(offset, matcher, build_of_waits(sagas)) {
            pending.put(key, encode(&renewed));
            holds_renewed_wait |= matcher.is_some();
        }
    }
    Ok(holds_renewed_wait)
}
