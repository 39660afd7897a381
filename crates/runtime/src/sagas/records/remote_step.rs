//! What the history of a saga says about a step or a compensation that another application runs.

use catga_core::sorted::VecMap;
use catga_core::{Fault, Offset, Position, Timestamp};
use catga_journal::{Filter, Journal};
use prost::Message;
use serde::Serialize;

use super::event::{SETTLED, SagaChange, SagaEvent};
use crate::base::race::yield_now;
use crate::calls::RemoteJob;
use crate::command::sends::GotEvents;
use crate::sagas::{PREFIX, SagaId};

/// The most steps that [`lost_steps`] lists.
const LOST_MAX: usize = 10_000;

/// Says that a job will never run, or has run.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Settlement {
    /// True if it has had an effect, or may have had one.
    #[prost(bool, tag = "1")]
    pub(crate) has_run: bool,
    #[prost(bool, tag = "2")]
    pub(crate) is_compensation: bool,
    /// The callee, and the position of its answer; empty if it has not run.
    #[prost(string, tag = "3")]
    application: String,
    #[prost(fixed64, tag = "4")]
    incarnation: u64,
    #[prost(uint64, tag = "5")]
    offset: u64,
    /// True if its handler takes no `Tx`.
    #[prost(bool, tag = "6")]
    is_external: bool,
    /// The events that its saga has got.
    #[prost(message, optional, boxed, tag = "8")]
    pub(crate) got: Option<Box<GotEvents>>,
}

/// What the settled steps of a run mean for the events of later ones.
#[derive(Debug, Default)]
pub(crate) struct SettledSteps {
    /// The lowest offset of an answer, for each callee.
    pub(crate) first_answers: VecMap<String, u64>,
    pub(crate) got: GotEvents,
    /// The wall time at which the last of them was settled that has got events.
    pub(crate) got_ms: u64,
}

impl SettledSteps {
    pub(crate) fn add(&mut self, settlement: &Settlement, at: Timestamp) {
        if let Some(got) = &settlement.got {
            self.got.add(got);
            self.got_ms = at.as_millis();
        }
        if settlement.offset > 0 {
            let first =
                self.first_answers.entry(settlement.application.clone()).or_insert(u64::MAX);
            *first = settlement.offset.min(*first);
        }
    }
}

impl Settlement {
    pub(crate) fn new(has_run: bool, is_compensation: bool) -> Self {
        Self { has_run, is_compensation, ..Self::default() }
    }

    /// The callee, and the position of its answer.
    pub(crate) fn answer(&self) -> Option<(&str, Position)> {
        let incarnation = self.incarnation;
        let offset = Offset(self.offset);
        (self.offset > 0)
            .then_some((&self.application, Position { incarnation, partition: 0, offset }))
    }

    pub(crate) fn with(self, got: GotEvents) -> Self {
        Self { got: (!got.is_empty()).then(|| Box::new(got)), ..self }
    }

    pub(crate) fn answered_by(self, job: &RemoteJob, at: Position, is_external: bool) -> Self {
        match self.has_run {
            true => Self {
                application: job.application.clone(),
                incarnation: at.incarnation,
                offset: at.offset.0,
                is_external,
                ..self
            },
            false => self,
        }
    }
}

#[derive(Debug, Default)]
pub(crate) struct RemoteStep {
    /// None if only its compensation is remote.
    pub(crate) job: Option<RemoteJob>,
    pub(crate) is_unsettled: bool,
    pub(crate) has_run: bool,
    /// True if the callee has said that the handler of the step, or of its compensation, takes no `Tx`.
    pub(crate) is_external: bool,
    pub(crate) is_undo_external: bool,
    /// The job of the compensation, until it is settled.
    pub(crate) undo: Option<RemoteJob>,
    /// The number of settled jobs of the compensation.
    pub(crate) undo_rounds: u32,
    /// True if an operator has replaced the compensation since `undo` began.
    pub(crate) is_undo_replaced: bool,
}

impl RemoteStep {
    pub(crate) fn settle(&mut self, settlement: &Settlement) {
        if settlement.is_compensation {
            (self.undo, self.is_undo_replaced) = (None, false);
            self.undo_rounds += 1;
            self.is_undo_external = settlement.is_external;
        } else {
            (self.is_unsettled, self.has_run) = (false, settlement.has_run);
            self.is_external = settlement.is_external;
        }
    }

    /// True if the compensations of its saga wait for it.
    pub(crate) fn holds_up(&self) -> bool {
        self.is_unsettled && self.job.as_ref().is_some_and(|job| !job.is_detached)
    }
}

/// A step or a compensation that has run in another application, which no longer has its effect.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct LostStep {
    /// The command of the saga.
    pub command: String,
    /// Its key.
    pub key: String,
    /// The caller to whom the key belongs.
    pub principal: Option<String>,
    /// The index of the step within its run.
    pub step: u32,
    /// True if it is the compensation of that step.
    pub is_compensation: bool,
    /// When the saga got the answer.
    pub at: Timestamp,
}

/// The steps that `application` has answered after the offset `common`, before it had `incarnation`.
pub(crate) async fn lost_steps(
    journal: &dyn Journal,
    application: &str,
    (incarnation, common): (u64, u64),
) -> Result<Vec<LostStep>, Fault> {
    let mut lost = Vec::new();
    let mut after = Offset::ZERO;
    let end = journal.applied().get();
    while after < end && lost.len() < LOST_MAX {
        let page = journal.page(after, &Filter::Names(&[SETTLED]), 1000).await?;
        for recorded in &page.events {
            let event = SagaEvent::of(recorded)?;
            if let (Some(SagaChange::Settled(it)), Some(job)) =
                (event.change, recorded.meta.stream.as_str().strip_prefix(PREFIX))
                && it.application == application
                && it.incarnation != incarnation
                && it.offset > common
            {
                let (command, key, principal) = SagaId::of_job(job).parts();
                let at = Timestamp::from_millis(event.at_ms);
                lost.push(LostStep {
                    command,
                    key,
                    principal,
                    step: event.step,
                    is_compensation: it.is_compensation,
                    at,
                });
            }
        }
        after = page.upto;
        yield_now().await;
    }
    lost.truncate(LOST_MAX);
    Ok(lost)
}
