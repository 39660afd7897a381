//! Tracks the steps and compensations that run in another application, the **callee**.
//!
//! While a call has no answer, the saga cannot know whether the callee has run it. The step is **unsettled** until the
//! callee or an operator says whether it has run, even if the function has dropped the step. A saga does not end while
//! it has an unsettled step.
//!
//! | state | event | next state |
//! |---|---|---|
//! | (no callee yet) | `Called` | unsettled |
//! | unsettled | `Settled` | settled, as run or as never to run |
//! | settled, and abandoned without a result | `Planned`, when a new release awaits the step again | unsettled |
//!
//! A compensation also has `Called` and `Settled` events. If the callee rejects it, or the saga withdraws the call, the
//! next attempt records a new `Called` and uses a new idempotency key.
//!
//! [`lost`] finds the steps whose effects a callee has lost in a restore, and those that this application has lost.

mod lost;

use std::collections::BTreeMap;

use catga_vocabulary::{Offset, Position, Timestamp};
use prost::Message;

pub use self::lost::LostStep;
pub(crate) use self::lost::{FoundStep, has_called, last_answer, lost_steps};
use crate::calls::RemoteWork;
use crate::command::jobs::GotEvents;

/// The content of a `Settled` event: a remote step or compensation has run, or will never run.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Settlement {
    /// True if the command has had an effect, or may have had one.
    #[prost(bool, tag = "1")]
    pub(crate) has_run: bool,
    /// True if this settles the compensation, and not the step.
    #[prost(bool, tag = "2")]
    pub(crate) is_compensation: bool,
    /// The name of the callee. This field and the next three are set only if the callee has answered that the command
    /// has run.
    #[prost(string, tag = "3")]
    application: String,
    /// The incarnation of the callee's journal.
    #[prost(fixed64, tag = "4")]
    incarnation: u64,
    /// The offset of the answer in the callee's journal.
    #[prost(uint64, tag = "5")]
    offset: u64,
    /// True if the callee's handler takes no `Tx`.
    #[prost(bool, tag = "6")]
    is_external: bool,
    /// If the command has begun a saga in the callee, the events that the callee's saga has received.
    #[prost(message, optional, boxed, tag = "8")]
    pub(crate) got: Option<Box<GotEvents>>,
    /// If the command has begun a saga in the callee, the offset of that saga's first effect there.
    #[prost(uint64, optional, tag = "9")]
    pub(crate) saga_begun: Option<u64>,
}

impl Settlement {
    pub(crate) fn new(has_run: bool, is_compensation: bool) -> Self {
        Self { has_run, is_compensation, ..Self::default() }
    }

    /// The name of the callee, and the position of the answer in its journal. `None` unless the callee has answered
    /// that the command has run.
    pub(crate) fn answer(&self) -> Option<(&str, Position)> {
        let position =
            Position { incarnation: self.incarnation, partition: 0, offset: Offset(self.offset) };
        (self.offset > 0).then_some((&self.application, position))
    }

    /// Adds the events that the callee's saga has received.
    pub(crate) fn with(self, got: GotEvents) -> Self {
        Self { got: (!got.is_empty()).then(|| Box::new(got)), ..self }
    }

    /// Adds the callee of `work` and the position of its answer, unless the command has not run.
    pub(crate) fn answered_by(self, work: &RemoteWork, at: Position, is_external: bool) -> Self {
        if !self.has_run {
            return self;
        }
        Self {
            application: work.application.clone(),
            incarnation: at.incarnation,
            offset: at.offset.0,
            is_external,
            ..self
        }
    }
}

/// A summary of all settlements of a run. A later step may begin another saga, and the summary helps to decide which
/// events that new saga gets. For example, it must not get events that the saga of an earlier remote step has received.
#[derive(Debug, Default)]
pub(crate) struct SettledSteps {
    /// For each callee, the lowest offset among its answers.
    pub(crate) first_answers: BTreeMap<String, u64>,
    /// The events that the sagas in the callees have received.
    pub(crate) got: GotEvents,
    /// The wall time of the last settlement that has added to `got`.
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

/// The calls to other applications for one step and for its compensation.
#[derive(Debug, Default)]
pub(crate) struct RemoteStep {
    /// The call for the step; `None` if only the compensation is remote.
    pub(crate) work: Option<RemoteWork>,
    /// True while it is not known whether the callee has run the step, or will.
    pub(crate) is_unsettled: bool,
    /// True if the step is settled, and has had an effect or may have had one.
    pub(crate) has_run: bool,
    /// True if the callee has said that the handler of the step takes no `Tx`.
    pub(crate) is_external: bool,
    /// True if the callee has said that the handler of the compensation takes no `Tx`.
    pub(crate) is_compensation_external: bool,
    /// The call for the compensation, until it is settled.
    pub(crate) compensation: Option<RemoteWork>,
    /// The number of settled calls for the compensation. The key of the next call depends on it.
    pub(crate) compensation_rounds: u32,
    /// True if an operator has replaced the compensation since its call began, so that the call must be withdrawn.
    pub(crate) is_compensation_replaced: bool,
}

impl RemoteStep {
    pub(crate) fn settle(&mut self, settlement: &Settlement) {
        if settlement.is_compensation {
            self.compensation = None;
            self.is_compensation_replaced = false;
            self.compensation_rounds += 1;
            self.is_compensation_external = settlement.is_external;
        } else {
            self.is_unsettled = false;
            self.has_run = settlement.has_run;
            self.is_external = settlement.is_external;
        }
    }

    /// True if the saga's compensations must wait for this step. They wait while it is unsettled, unless the program
    /// has marked it as `detached`.
    pub(crate) fn holds_up(&self) -> bool {
        self.is_unsettled && self.work.as_ref().is_some_and(|work| !work.is_detached)
    }
}
