//! The running function of a saga, and the loop that feeds it the recorded results.
//!
//! A replay polls the function, matches its requests to recorded steps, and delivers the earliest recorded result among
//! the steps that the function has asked for. That repeats until the function ends or no such result is left. The
//! saga's machine then plans the new requests. It keeps the [`Function`] in memory, so when the next result arrives,
//! the replay continues where it stopped.
//!
//! The [parent module](super) defines the terms *request*, *claim*, *new*, *stand-in* and *trial*. The children of this
//! module extend [`Function`]:
//! - [`matching`] decides which recorded step each request claims.
//! - [`trials`] runs extra replays.
//!
//! These pause a saga after a release has changed its function:
//! - [`mismatches`] finds requests that plainly conflict with a recorded step.
//! - [`renames`] finds new steps that may be recorded ones under another name.
//! - [`shifts`] finds steps that have swapped their names.
//! - [`renamed_ids`] finds a changed name in `saga.id`.
//!
//! [`drops`] pauses a saga that waits again for an event which its function has received and then dropped.

mod drops;
mod matching;
mod mismatches;
mod renamed_ids;
mod renames;
mod shifts;
mod trials;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, BinaryHeap};
use std::sync::Arc;

use catga_journal::failpoints::Failpoint;
use catga_vocabulary::StreamName;
use catga_vocabulary::saga::{Action, Driver, RequestId, SagaInfo, StepRequest, StepResult};

use self::drops::DropTrials;
use self::matching::UndecidedRequest;
use self::shifts::ChangedInputs;
use super::id_names::IdNames;
use super::stand_ins::StandIns;
use super::unclaimed::UnclaimedSteps;
use crate::command::catalog::{Catalog, Handler, SagaHandler};
use crate::command::jobs::CurrentWork;
use crate::sagas::records::instance::Instance;
use crate::sagas::records::record::Blocker;
use crate::sagas::records::run_history::RunHistory;
use crate::sagas::records::upcast::current_result;

/// A request whose step is planned, but has no result yet.
pub(crate) struct OpenRequest {
    pub(crate) id: RequestId,
    pub(crate) request: Box<StepRequest>,
}

/// The running function of a saga, with the recorded step of each of its requests.
pub(crate) struct Function {
    /// Polls the function's future.
    pub(crate) driver: Driver,
    /// The name of the saga.
    stream: StreamName,
    /// The work item context that all `saga.run` closures of the function share. `None` before the first attempt at
    /// such a closure.
    pub(crate) work: Option<CurrentWork>,
    /// The names that the function has passed to `saga.id`.
    pub(crate) ids: IdNames,

    // The requests of the function.
    /// For each request that has a plan, the number of its step.
    pub(crate) numbers: BTreeMap<RequestId, u32>,
    /// The planned steps that have no result yet and whose futures the function still holds, by step number.
    pub(crate) open: BTreeMap<u32, OpenRequest>,
    /// The requests that have no plan yet.
    pub(crate) new: BTreeMap<RequestId, Box<StepRequest>>,
    /// The steps in `open` that were already recorded when this `Function` was created. The machine drains this list,
    /// and plans a step again if it was abandoned or its command now has another kind of handler.
    pub(crate) resumed: Vec<u32>,
    /// The open steps that the function has dropped. The machine drains this list, and records them as abandoned.
    pub(crate) dropped: Vec<u32>,
    /// The recorded results that the function has asked for and has not got yet, the earliest on top.
    undelivered: BinaryHeap<Reverse<UndeliveredResult>>,
    /// The step names that the function has used, to reject a second step of the same name.
    names: BTreeSet<String>,

    // The matching of requests to recorded steps.
    unclaimed: UnclaimedSteps,
    stand_ins: StandIns,
    changed_inputs: ChangedInputs,
    /// The requests in `new` that may still claim a recorded step at the end of the replay.
    undecided: Vec<UndecidedRequest>,
    /// True if a request may have been matched to the wrong step, and so may have got the result of another step.
    is_in_doubt: bool,
    /// True if this build has planned all steps of the run. The function is then unchanged, and must ask for all of
    /// them again in a replay.
    is_same_build: bool,

    // Rehearsals and trials.
    /// All claims so far. Collecting them clones each request, so this is `None` except in a rehearsal (`check.rs`).
    pub(super) claims: Option<Vec<Claim>>,
    /// The first step whose request differs from the recorded input only in the order of a list.
    pub(super) reordered: Option<u32>,
    /// In a trial, a step whose recorded result the function does not get.
    withheld: Option<u32>,
    drop_trials: DropTrials,
}

/// A recorded result that waits for its delivery. The derived `Ord` sorts the results in the order in which they were
/// recorded.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct UndeliveredResult {
    order: u32,
    request: RequestId,
    step: u32,
}

/// A recorded step, and the request that has claimed it.
pub(super) struct Claim {
    pub(super) step: u32,
    pub(super) request: StepRequest,
}

impl Function {
    /// Creates the function for the current run of `saga`, without polling it. `build` is the id of this build.
    pub(crate) fn start(
        catalog: &Arc<Catalog>,
        saga: &Instance,
        build: Option<u64>,
    ) -> Result<Self, Blocker> {
        let is_same_build = build.is_some() && saga.record.build == build;
        let function = Self::new(catalog, saga.id.stream(), &saga.history, build)?;
        Ok(Self { is_same_build, ..function })
    }

    fn new(
        catalog: &Arc<Catalog>,
        stream: &StreamName,
        history: &RunHistory,
        build: Option<u64>,
    ) -> Result<Self, Blocker> {
        let began = &history.began;
        let entry = catalog.get(&began.input.name).map_err(Blocker::by_code)?;
        let Handler::Saga(SagaHandler { start, .. }) = &entry.handler else {
            return Err(Blocker::by_code(format!(
                "the handler of `{}` is no saga any more",
                began.input.name
            )));
        };

        let context = began.context.to_context();
        let run = if Failpoint::OneIdForTwoRuns.is_active() { 0 } else { began.run };
        let info = SagaInfo { stream: stream.clone(), run, began: history.began_at, context };
        let input = entry.schemas.payload_of(&began.input).map_err(Blocker::by_code)?;

        let id_key = began.id_key.map(Into::into);
        let mut driver = start(input, info).with_id_key(id_key).with_id_salt(began.id_salt);
        if let Some(shard) = began.id_shard {
            driver.set_id_check(shard.id_check());
        } else if let Some(rule) = &catalog.shard_rule {
            driver.set_id_check(Arc::clone(rule).unplaced_ids());
        }

        Ok(Self {
            driver,
            stream: stream.clone(),
            work: None,
            ids: IdNames::of(history),
            numbers: BTreeMap::new(),
            open: BTreeMap::new(),
            new: BTreeMap::new(),
            resumed: Vec::new(),
            dropped: Vec::new(),
            undelivered: BinaryHeap::new(),
            names: BTreeSet::new(),
            unclaimed: UnclaimedSteps::of(catalog, history),
            stand_ins: StandIns::new(build),
            changed_inputs: ChangedInputs::default(),
            undecided: Vec::new(),
            is_in_doubt: false,
            is_same_build: false,
            claims: None,
            reordered: None,
            withheld: None,
            drop_trials: DropTrials::default(),
        })
    }

    /// Runs the function as far as the recorded results take it. Returns its answer if it has returned one.
    ///
    /// Fails if the function breaks a rule, or does not fit the recorded steps.
    ///
    /// Afterwards, even after a failure, the field `new` holds the requests that have no plan. The exception is a
    /// request that has itself failed to match, for example because it repeats a name. Such a request is discarded.
    pub(crate) fn replay(&mut self, history: &RunHistory) -> Result<Option<StepResult>, Blocker> {
        let answer = self.deliver_results(history);
        let has_ended = answer.as_ref().is_ok_and(|answer| self.has_ended(answer.as_ref()));
        // Finish the matching before returning any failure. Even when a saga pauses, the machine may record the
        // compensations in `new`. So `new` must not keep one that matches a recorded step.
        let decided = self.match_undecided(history, has_ended);
        let answer = answer?;
        decided?;

        self.check_timers(history, has_ended).inspect_err(|_| self.is_in_doubt = true)?;
        if !self.changed_inputs.is_empty() {
            self.check_shifts(history).inspect_err(|_| self.is_in_doubt = true)?;
        }
        self.check_unclaimed(history)?;
        self.check_renames(history).inspect_err(|_| self.is_in_doubt = true)?;
        self.check_ids(history).inspect_err(|_| self.is_in_doubt = true)?;
        Ok(answer)
    }

    /// Delivers the recorded results that the function asks for, and returns its answer if it returns one.
    ///
    /// The results are delivered one at a time and in their recorded order, with a poll after each. So a `select` has
    /// the same winner in every replay.
    fn deliver_results(&mut self, history: &RunHistory) -> Result<Option<StepResult>, Blocker> {
        loop {
            let end = self.driver.poll().cloned().transpose();
            self.note_dropped();
            self.ids.note_asked(self.driver.take_ids());
            let matched = self.match_requests(history);

            // Fail if the function has panicked or broken a rule. Its last requests were matched above even so, since
            // they may include compensations that must be recorded.
            let answer = end.map_err(Blocker::by_code)?;
            // Fail if a request conflicts with the recorded steps.
            matched?;
            if answer.is_some() {
                return Ok(answer);
            }
            // If no recorded result is left, the replay is over: the function waits for steps that have yet to finish.
            let Some(Reverse(next)) = self.undelivered.pop() else { return Ok(None) };

            self.deliver(next, history)?;
        }
    }

    /// Forgets the requests whose futures the function has dropped, and adds the open ones to `dropped`.
    fn note_dropped(&mut self) {
        for id in self.driver.take_dropped() {
            self.new.remove(&id);
            if let Some(number) = self.numbers.get(&id)
                && self.open.remove(number).is_some()
            {
                self.dropped.push(*number);
            }
        }
    }

    fn deliver(&mut self, next: UndeliveredResult, history: &RunHistory) -> Result<(), Blocker> {
        let step = history.step(next.step);
        let completion = step.completion.as_ref().expect("an undelivered step has a result");
        let result = current_result(self.catalog(), &step.plan, &completion.result)
            .map_err(Blocker::by_code)?;
        self.driver.deliver(next.request, result, completion.at);

        self.stand_ins.note_delivered(next.step);
        Ok(())
    }

    /// Fails if a recorded timer stands in for a request with another time, and may be the wrong timer: the release may
    /// have added a timer rather than changed this one. That is ruled out if the function ends without asking for the
    /// recorded time, either in this replay or in a trial.
    fn check_timers(&mut self, history: &RunHistory, has_ended: bool) -> Result<(), Blocker> {
        let Some(timer) = self.stand_ins.unproven_timers(history).next() else { return Ok(()) };
        if !has_ended && !self.ends_after_timers(history) {
            return Err(self.stand_ins.blocker_of_timer(timer, history));
        }
        self.stand_ins.mark_timers_proven();
        Ok(())
    }

    /// True if the function has returned an `answer`, or has called `saga.again`.
    pub(super) fn has_ended(&self, answer: Option<&StepResult>) -> bool {
        answer.is_some()
            || self.new.values().any(|request| matches!(request.action, Action::Again(_)))
    }

    /// True if the function has claimed each recorded step, and no claim is in doubt.
    pub(crate) fn has_claimed_all(&self) -> bool {
        self.unclaimed.first().is_none() && !self.is_in_doubt
    }

    /// Connects a request with the step `number`, which the request has claimed or which was just planned for it.
    pub(crate) fn bind(
        &mut self,
        id: RequestId,
        request: Box<StepRequest>,
        number: u32,
        history: &RunHistory,
    ) {
        self.numbers.insert(id, number);
        if request.may_miss_events {
            self.drop_trials.harmless.insert(number);
        }
        if history.step(number).plan.kind().has_result() {
            self.open.insert(number, OpenRequest { id, request });
            self.queue_result(number, history);
        }
    }

    /// If the history has a result for the open step `number`, closes the step and queues the result for delivery.
    pub(crate) fn queue_result(&mut self, number: u32, history: &RunHistory) {
        if let Some(completion) = &history.step(number).completion
            && self.withheld != Some(number)
            && let Some(OpenRequest { id: request, .. }) = self.open.remove(&number)
        {
            let result = UndeliveredResult { order: completion.order, request, step: number };
            self.undelivered.push(Reverse(result));
        }
    }

    /// Polls the function to find out whether it awaits the open step `number` now. It may merely hold the step's
    /// future, as after that future has lost a `select`.
    pub(crate) fn probe(&mut self, number: u32) -> bool {
        self.open.get(&number).is_some_and(|open| self.driver.probe(open.id))
    }

    /// Like [`probe`](Self::probe), but without a poll. The answer may therefore be stale: if the function has stopped
    /// awaiting the step, this stays true until the step is next woken.
    pub(crate) fn awaits(&self, number: u32) -> bool {
        self.open.get(&number).is_some_and(|open| self.driver.is_awaited(open.id))
    }

    fn catalog(&self) -> &Arc<Catalog> {
        &self.unclaimed.catalog
    }
}
