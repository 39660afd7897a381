//! Computes the [`Cause`] that a saga passes on to its steps. A cause is the event or command that has led to a piece
//! of work. A saga gets the events since its cause, and not only those since its own start.
//!
//! Suppose a saga receives a payment, and then runs a step whose handler sends another saga. The second saga gets the
//! events since the cause of the first, but it must not get that payment again. So the step passes on a changed cause,
//! which either lists the received events or begins a **round**.
//!
//! A **chain** is all work that goes back to one first cause, and a round is a later stretch of that chain. A saga gets
//! an event from before its round only if no other saga of the chain has received that event.
//!
//! Child sagas need no round. A **family** (a saga without a parent, with its descendants) shares its
//! [cursors](super::cursors), which say what events each member has received.
//!
//! This file also lists the events that a saga has received, for an application that has called the saga.

use catga_journal::Journal;
use catga_vocabulary::Fault;

use crate::calls::RemoteWork;
use crate::command::jobs::{Cause, CauseOfWork, Chain, CurrentWork, GotEvents};
use crate::sagas::records::instance::Instance;
use crate::sagas::records::run_history::RunHistory;
use crate::sagas::replay::function::Function;

/// A saga's round in its chain.
pub(crate) struct ChainRound {
    pub(crate) chain: Chain,
    /// The offset at which the round began.
    pub(crate) start: u64,
}

impl Instance {
    /// The cause for any job that the handler of `step` makes.
    ///
    /// A saga that such a job begins is outside of this family, and cannot read the family's cursors. So a round
    /// begins after the last event that this saga has received. If the step repeats a command, as in a loop or a later
    /// run, the round begins at the job itself.
    pub(crate) fn cause_of_step(&self, step: u32) -> Cause {
        let history = &self.history;
        let step = history.step(step);
        let mut cause = self.cause_of_own_work();
        cause.add(&step.plan.operation);

        let is_repeated = history.began.run > 0 || step.repetition > 0 || step.is_next_round;
        if history.began.cause.is_none() || is_repeated {
            cause.begin_again(None);
        } else if let Some(offset) = history.last_event {
            cause.begin_again(Some(offset + 1));
        }
        cause
    }

    /// The cause of a `step` that another application runs as `work`.
    ///
    /// The other application cannot read the cursors of this family, so the cause lists the received events.
    pub(crate) fn cause_of_remote_work(&self, step: u32, work: &RemoteWork) -> CauseOfWork {
        let history = &self.history;
        let began = &history.began;
        let mut cause = self.cause_of_own_work();
        cause.offset = self.events_from();
        cause.skip(began.cursors.iter().map(|(name, cursor)| (name.clone(), cursor.version)));
        self.skip_remote(&mut cause);

        let step = history.step(step);
        let settled = history.settled.as_deref();
        let first_answer = settled.and_then(|steps| steps.first_answers.get(&work.application));
        CauseOfWork {
            cause,
            began_ms: history.began_at.as_millis(),
            recorded_ms: work.since_ms + 1,
            recorded_at: None,
            answered_at: first_answer.copied(),
            is_repeated: step.repetition > 0 || step.is_next_round,
            is_round: began.run > 0 || began.family.is_some() || history.has_children,
        }
    }

    /// Steps of this run may have begun sagas in other applications. Makes `cause` skip the events that those sagas
    /// have received.
    pub(crate) fn skip_remote(&self, cause: &mut Cause) {
        if let Some(settled) = &self.history.settled {
            cause.skip_remote(&settled.got, self.history.began_at.as_millis(), settled.got_ms);
        }
    }

    /// True if the cursors in the loaded run cover every event that this saga has received in this application.
    ///
    /// That is not certain for a saga with children, with earlier runs, or with forgotten steps.
    pub(crate) fn has_all_cursors(&self) -> bool {
        let history = &self.history;
        history.began.run == 0 && !history.is_forgotten && !history.has_children
    }

    /// Lists the events that this saga and its steps have received, for the application that has called the saga.
    pub(crate) async fn got_events(&self, journal: &dyn Journal) -> Result<GotEvents, Fault> {
        if !self.has_all_cursors() {
            return Ok(GotEvents::unknown());
        }

        let cursors = self.history.began.cursors.iter();
        let versions = cursors.map(|(name, cursor)| (name.clone(), cursor.version)).collect();
        let mut got = GotEvents::of(journal, versions).await?;
        if let Some(settled) = &self.history.settled {
            got.add(&settled.got);
        }
        Ok(got)
    }

    /// Sets the cause for the closures that `function` has passed to `saga.run`. Call this before each attempt at one.
    ///
    /// All closures of a function share one [`CurrentWork`], which saves an allocation for each closure.
    pub(crate) fn set_cause_of_calls(&self, journal: &dyn Journal, function: &mut Function) {
        let work = function.work.get_or_insert_with(|| {
            let work = CurrentWork::of_cause(journal, self.cause_of_own_work());
            function.driver.set_job(work.handle());
            work
        });

        // Begin a round once any step other than a timer has a result, since that step may have received an event or
        // begun a saga. Do the same in a later run, and if the saga has no cause.
        let RunHistory { began, has_result_besides_timers, .. } = &self.history;
        if began.cause.is_none() || began.run > 0 || *has_result_besides_timers {
            work.change_cause(|cause| cause.begin_again(None));
        }
    }

    /// The chain of this saga, and the offset at which the saga's round began. `None` if the saga has no cause.
    pub(crate) fn chain(&self) -> Option<ChainRound> {
        let began = &self.history.began;
        let round_start = self.events_from()?;
        let chain = began.cause.as_ref()?.chain(&began.input.name, round_start);
        Some(ChainRound { chain, start: round_start })
    }

    /// The offset from which the waits of this saga see events: that of its cause, or else that of its start.
    ///
    /// `None` if neither is known yet, because the effect that begins the saga is not committed.
    pub(super) fn events_from(&self) -> Option<u64> {
        let began = &self.history.began;
        began.cause.as_ref().and_then(|cause| cause.offset).or(began.events_from)
    }

    /// The cause of this saga, with the saga's command added to the chain. Each step's cause starts from this value.
    fn cause_of_own_work(&self) -> Cause {
        let began = &self.history.began;
        let mut cause = began.cause.clone().unwrap_or_default();
        // A saga that was stored without a cause passes no offset on.
        cause.offset = if began.cause.is_some() { self.events_from() } else { None };
        // A saga that an earlier release has begun may have this field. Its jobs must not go back to that cause,
        // since the saga has not.
        cause.replaced = None;
        cause.add(&began.input.name);
        cause
    }
}
