//! Lists the steps of sagas whose effects another application has lost.
//!
//! Suppose that `billing` has charged a card for a saga, and is then restored from an older backup. The saga still has
//! the reply, but `billing` no longer has the charge. Each `Settled` event of a saga records where the answer is in the
//! other application's journal, so a scan of these events finds such steps for an operator.
//!
//! If this application is the one that was restored, [`has_called`] tells whether a saga still knows a step that
//! `billing` has run.

use catga_journal::{Filter, Journal};
pub use catga_operator_api::applications::LostStep;
use catga_vocabulary::{Fault, Offset, Position, Timestamp, payload_hash};

use crate::base::race::yield_now;
use crate::calls::receipt::Receipt;
use crate::command::jobs::ids::SagaParts;
use crate::sagas::records::event::{SETTLED, SagaChange, SagaEvent};
use crate::sagas::records::instance::Instance;
use crate::sagas::{PREFIX, SagaId};

/// The number of `Settled` events in one read.
const PAGE_EVENTS: usize = 1000;

/// A [`LostStep`], with what the list of lost jobs needs in addition.
pub(crate) struct FoundStep {
    pub(crate) step: LostStep,
    /// The effect that has recorded the answer in this journal.
    pub(crate) position: Position,
    /// True if the step has begun a saga which the other application still has, and runs to its end again.
    pub(crate) goes_on: bool,
}

/// Lists the steps whose answers the restored `application` no longer has. It reads the effects after `after`, and
/// stops once it has more than `most` steps.
///
/// `restored` has the incarnation of the application's restored journal, and the offset up to which that journal equals
/// the journal before the restore. An answer is lost if it is from another incarnation and lies after that offset.
pub(crate) async fn lost_steps(
    journal: &dyn Journal,
    application: &str,
    restored: Position,
    mut after: Offset,
    most: usize,
) -> Result<Vec<FoundStep>, Fault> {
    let mut lost = Vec::new();
    let common = restored.offset.0;
    let end = journal.applied().get();

    while after < end && lost.len() <= most {
        let page = journal.page(after, &Filter::Names(&[SETTLED]), PAGE_EVENTS).await?;
        for recorded in &page.events {
            let event = SagaEvent::of(recorded)?;
            if let Some(SagaChange::Settled(settlement)) = event.change
                && let Some(saga_name) = recorded.meta.stream.as_str().strip_prefix(PREFIX)
                && settlement.application == application
                && settlement.incarnation != restored.incarnation
                && settlement.offset > common
            {
                let SagaParts { command, key, principal } = SagaId::named(saga_name).parts();
                let step = LostStep {
                    command,
                    key,
                    principal,
                    step: event.step,
                    is_compensation: settlement.is_compensation,
                    at: Timestamp::from_millis(event.at_ms),
                };
                let goes_on = settlement.saga_begun.is_some_and(|offset| offset <= common);
                lost.push(FoundStep { step, position: recorded.meta.position, goes_on });
            }
        }

        after = page.upto;
        // The scan may cover the whole journal, and must not keep other tasks from running.
        yield_now().await;
    }
    Ok(lost)
}

/// The position of a late answer of `application` among the effects up to `upto`. It reads only one page of events.
pub(crate) async fn last_answer(
    journal: &dyn Journal,
    application: &str,
    upto: Offset,
) -> Result<Option<Position>, Fault> {
    let before = Offset(upto.0.saturating_add(1));
    let page = journal.page_before(before, &Filter::Names(&[SETTLED]), PAGE_EVENTS).await?;
    for recorded in &page.events {
        if let Some(SagaChange::Settled(settlement)) = SagaEvent::of(recorded)?.change
            && let Some((callee, position)) = settlement.answer()
            && callee == application
        {
            return Ok(Some(position));
        }
    }
    Ok(None)
}

/// Tells whether a saga of this restored journal has the call of which a callee has `receipt`. Returns `None` if the
/// saga is open, and may still make that call. The callee then gives it the recorded answer.
pub(crate) async fn has_called(
    journal: &dyn Journal,
    receipt: &Receipt,
) -> Result<Option<bool>, Fault> {
    let Some(saga) = Instance::load(journal, &SagaId::named(&receipt.name)).await? else {
        return Ok(Some(false));
    };
    // Only the steps of the current run are loaded. A saga that has got past the receipt's run, or has ended so long
    // ago that its steps are forgotten, is assumed to have made the call.
    if saga.history.is_forgotten || saga.history.began.run > receipt.run {
        return Ok(Some(true));
    }

    // The number of a step may differ after a restore, since it depends on the order in which parallel steps end.
    for (number, step) in (0..).zip(&saga.history.steps) {
        let Some(remote) = &step.remote else { continue };
        let is_called = if receipt.is_compensation {
            remote.compensation.is_some() || remote.compensation_rounds > 0
        } else {
            remote.work.is_some()
        };
        let origin = saga.origin_as(number, step.identity, receipt.is_compensation);
        if is_called && payload_hash(origin.as_bytes()) == receipt.origin {
            return Ok(Some(true));
        }
    }
    Ok(saga.has_ended().then_some(false))
}
