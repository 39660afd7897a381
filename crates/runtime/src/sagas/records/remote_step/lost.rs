//! Lists the steps of sagas whose effects another application has lost.
//!
//! Suppose that `billing` has charged a card for a saga, and is then restored from an older backup. The saga still has
//! the reply, but `billing` no longer has the charge. Each `Settled` event of a saga records where the answer is in the
//! other application's journal, so a scan of these events finds such steps for an operator.

use catga_core::{Fault, Offset, Timestamp};
use catga_journal::{Filter, Journal};
use serde::Serialize;

use crate::base::race::yield_now;
use crate::command::sends::ids::SagaParts;
use crate::sagas::records::event::{SETTLED, SagaChange, SagaEvent};
use crate::sagas::{PREFIX, SagaId};

/// The most steps that [`lost_steps`] lists.
const LOST_MAX: usize = 10_000;

/// The number of `Settled` events in one read.
const PAGE_EVENTS: usize = 1000;

/// A step or a compensation that has run in another application, which no longer has its effect.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct LostStep {
    /// The command of the saga.
    pub command: String,
    /// The key of the saga.
    pub key: String,
    /// The caller to whom the key belongs.
    pub principal: Option<String>,
    /// The index of the step within its run.
    pub step: u32,
    /// True if the step's compensation is lost, and false if the step itself is.
    pub is_compensation: bool,
    /// When the saga got the answer.
    pub at: Timestamp,
}

/// Lists the steps whose answers the restored `application` no longer has.
///
/// `incarnation` identifies the application's restored journal. `common` is the offset up to which that journal equals
/// the journal before the restore. An answer is lost if it is from another incarnation and lies after `common`.
pub(crate) async fn lost_steps(
    journal: &dyn Journal,
    application: &str,
    incarnation: u64,
    common: u64,
) -> Result<Vec<LostStep>, Fault> {
    let mut lost = Vec::new();
    let mut after = Offset::ZERO;
    let end = journal.applied().get();

    while after < end && lost.len() < LOST_MAX {
        let page = journal.page(after, &Filter::Names(&[SETTLED]), PAGE_EVENTS).await?;
        for recorded in &page.events {
            let event = SagaEvent::of(recorded)?;
            if let Some(SagaChange::Settled(settlement)) = event.change
                && let Some(job) = recorded.meta.stream.as_str().strip_prefix(PREFIX)
                && settlement.application == application
                && settlement.incarnation != incarnation
                && settlement.offset > common
            {
                let SagaParts { command, key, principal } = SagaId::of_job(job).parts();
                lost.push(LostStep {
                    command,
                    key,
                    principal,
                    step: event.step,
                    is_compensation: settlement.is_compensation,
                    at: Timestamp::from_millis(event.at_ms),
                });
            }
        }

        after = page.upto;
        // The scan covers the whole journal, and must not keep other tasks from running.
        yield_now().await;
    }

    lost.truncate(LOST_MAX);
    Ok(lost)
}
