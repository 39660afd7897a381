//! The running function of a saga, and the loop that feeds it the recorded results.
//!
//! A replay polls the function, matches its requests to recorded steps, and delivers the earliest recorded result among
//! the steps that the function has asked for. That repeats until the function ends or no such result is left. The
//! saga's machine then plans the new requests. It keeps the [`Function`] in memory, so when the next result arrives,
//! the replay continues where it stopped.
//!
//! The [parent module](super) defines the terms *request*, *claim*, *new*, *stand-in* and *trial*.
//!
//! - [`mismatches`] pauses a saga after a release has changed its function.
//! - [`drops`] pauses a saga that waits again for an event which its function has received and then dropped.
//!
//! # Matching
//!
//! A `keep` is the request of `saga.keep()`. It *covers* the steps that have succeeded so far,
//! and removes their compensations.
//!
//! There are three passes, so that an inexact match never takes a step that fits another request exactly:
//!
//! 1. After each poll, each request claims the step with its name or its input.
//! 2. The remaining requests of that poll look for a [stand-in](crate::sagas::replay::stand_ins): a recorded step with
//!    a different input. A command may claim a step whose lists have another order, and a timer without a name may
//!    claim a timer with another time.
//! 3. At the end of the replay, when all exact matches are known, the remaining compensations, deadlines and `keep`s
//!    look for a stand-in. They can be left until then because they have no result that the function waits for.
//!
//! A request that claims no step is new, unless matching it has failed: such a request is discarded. After a failure,
//! each pass continues with the other requests and returns the first failure at its end. So the new requests are known
//! even if the saga pauses.

mod drops;
mod mismatches;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, BinaryHeap};
use std::sync::Arc;

use catga_journal::failpoints::Failpoint;
use catga_vocabulary::StreamName;
use catga_vocabulary::saga::{Action, Driver, RequestId, SagaInfo, StepRequest, StepResult};

use self::drops::DropTrials;
use self::mismatches::{ChangedInputs, check_message};
use super::id_names::IdNames;
use super::stand_ins::{PlanBatch, ReplayProgress, StandIns};
use super::unclaimed::{Likeness, UnclaimedSteps, has_same_kind};
use crate::command::catalog::{Catalog, Handler, SagaHandler};
use crate::command::jobs::CurrentWork;
use crate::sagas::records::instance::Instance;
use crate::sagas::records::record::Blocker;
use crate::sagas::records::run_history::RunHistory;
use crate::sagas::records::upcast::{check_call, check_event, check_large_input, current_result};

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
    /// The work item that all `saga.run` closures of the function share. `None` before the first attempt at
    /// such a closure.
    pub(crate) work: Option<CurrentWork>,
    /// The names that the function has passed to `saga.id`.
    pub(crate) ids: IdNames,

    // The requests of the function.
    /// For each request that has a plan, the number of its step.
    pub(crate) numbers: BTreeMap<RequestId, u32>,
    /// The planned steps that have no result yet and whose futures the function still retains, by step number.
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

/// A request that is left for the second pass.
struct UnmatchedRequest {
    id: RequestId,
    request: Box<StepRequest>,
    /// How far the replay had come when the function made the request.
    asked_at: ReplayProgress,
}

/// A request that is left for the third pass. Until then, it counts as new.
struct UndecidedRequest {
    id: RequestId,
    /// How far the replay had come when the function made the request.
    asked_at: ReplayProgress,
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

    /// Polls the function to find out whether it awaits the open step `number` now. It may merely retain the step's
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

    /// Runs the first two passes over the requests of the last poll.
    fn match_requests(&mut self, history: &RunHistory) -> Result<(), Blocker> {
        let requests: Vec<_> = self.driver.take_boxed_requests().collect();
        let waits = self.batches_of_waits(&requests, history);
        let mut unmatched = Vec::new();
        let mut matched = Ok(());

        for (id, request) in requests {
            let exact = match self.note_name(&request) {
                Ok(()) => self
                    .find_exact_step(&request, &waits, history)
                    .inspect_err(|_| self.is_in_doubt = true),
                Err(block) => Err(block),
            };
            // Postpone a `keep` while earlier requests are still unmatched. It counts as recorded only if all the steps
            // that it covers have a recorded compensation. That is not known until their requests are matched.
            let must_wait = matches!(request.action, Action::Keep(_))
                && !(self.undecided.is_empty() && unmatched.is_empty());

            match exact {
                Ok(Some(number)) if !must_wait => {
                    self.stand_ins.note_claimed(number, history);
                    matched = matched.and(self.claim(id, request, number, history));
                }
                Ok(_) => {
                    let asked_at = self.stand_ins.progress;
                    unmatched.push(UnmatchedRequest { id, request, asked_at });
                }
                Err(block) => matched = matched.and(Err(block)),
            }
        }

        for request in unmatched {
            matched = matched.and(self.match_inexactly(request, history));
        }
        matched
    }

    /// Returns one entry for each wait for an event among `requests`: the batch (the group of steps planned together)
    /// of its recorded step, or `None` if the wait is not recorded. The entries are sorted.
    fn batches_of_waits(
        &self,
        requests: &[(RequestId, Box<StepRequest>)],
        history: &RunHistory,
    ) -> Vec<Option<PlanBatch>> {
        let mut batches = Vec::new();
        for (_, request) in requests {
            if matches!(request.action, Action::Event(_)) {
                let found = self.unclaimed.find(history, request);
                batches.push(found.map(|(number, _)| PlanBatch::of(number, history)));
            }
        }
        batches.sort();
        batches
    }

    /// Notes the name of `request`, and fails if an earlier request of the run had the same name.
    fn note_name(&mut self, request: &StepRequest) -> Result<(), Blocker> {
        if let Some(name) = &request.name
            && !self.names.insert(name.clone())
        {
            return Err(Blocker::by_code(format!(
                "two steps are called `{name}`; give each its own name, as in `saga.run(&(\"{name}\", id_of_item), …)`"
            )));
        }
        Ok(())
    }

    /// The unclaimed step with the name or the input of `request`.
    ///
    /// Fails if that step may not be the one that the function means, for example if it has the same name but another
    /// command. Also fails if `request` has the input of a step that already stands in for an earlier request.
    fn find_exact_step(
        &self,
        request: &StepRequest,
        waits: &[Option<PlanBatch>],
        history: &RunHistory,
    ) -> Result<Option<u32>, Blocker> {
        let exact = if matches!(request.action, Action::Timer(_)) && request.name.is_none() {
            self.stand_ins.find_same_timer(request, waits, &self.unclaimed, history)?
        } else {
            let found = self.unclaimed.find(history, request);
            found.filter(|(_, likeness)| *likeness == Likeness::Same).map(|(number, _)| number)
        };

        if let Some(number) = exact {
            check_message(request, number, history)?;
        }
        let has_exact_step = exact.is_some();
        self.stand_ins.check_not_taken(request, has_exact_step, &self.unclaimed, history)?;
        Ok(exact)
    }

    /// The second pass: lets a request claim a stand-in, or else adds it to the new requests.
    fn match_inexactly(
        &mut self,
        unmatched: UnmatchedRequest,
        history: &RunHistory,
    ) -> Result<(), Blocker> {
        let UnmatchedRequest { id, request, asked_at } = unmatched;
        let stand_in = match &request.action {
            Action::Command(_) => {
                // The first pass has taken the exact matches, so any step found now differs in the order of a list.
                let found = self.unclaimed.find(history, &request).map(|(number, _)| number);
                self.reordered = self.reordered.or(found);
                found
            }
            Action::Timer(_) if request.name.is_none() => {
                self.stand_ins.find_for_time(&request, asked_at, &self.unclaimed, history)
            }
            Action::Compensation(_) | Action::Deadline(_) | Action::Keep(_) => {
                if self.unclaimed.unnamed_with_operation(&request).next().is_some() {
                    self.undecided.push(UndecidedRequest { id, asked_at });
                }
                None
            }
            _ => None,
        };

        let Some(number) = stand_in else {
            self.new.insert(id, request);
            return Ok(());
        };
        self.stand_ins.add(number, &request, history);
        self.claim(id, request, number, history)
    }

    /// The third pass, at the end of a replay. `has_ended` is true if the function has ended.
    fn match_undecided(&mut self, history: &RunHistory, has_ended: bool) -> Result<(), Blocker> {
        let mut matched = Ok(());
        for UndecidedRequest { id, asked_at } in std::mem::take(&mut self.undecided) {
            let Some(request) = self.new.remove(&id) else { continue };
            let is_keep = matches!(request.action, Action::Keep(_));
            let found = match self.unclaimed.find(history, &request) {
                Some((number, _)) => Ok(Some(number)),
                None if is_keep => Ok(None),
                None => {
                    let unclaimed = &self.unclaimed;
                    self.stand_ins.find_at_end(&request, asked_at, has_ended, unclaimed, history)
                }
            };

            match found {
                Ok(Some(number)) => {
                    if !is_keep {
                        self.stand_ins.add(number, &request, history);
                    }
                    matched = matched.and(self.claim(id, request, number, history));
                }
                Ok(None) => _ = self.new.insert(id, request),
                // The request may or may not be a recorded step. Leave it out of `new`, so that the machine does not
                // record it before the saga pauses.
                Err(block) => matched = matched.and(Err(block)),
            }
        }
        matched
    }

    /// Gives the recorded step `number` to `request`. Fails if they differ in kind, as when a timer has the name of a
    /// recorded command.
    fn claim(
        &mut self,
        id: RequestId,
        request: Box<StepRequest>,
        number: u32,
        history: &RunHistory,
    ) -> Result<(), Blocker> {
        let plan = &history.step(number).plan;
        if !has_same_kind(&request, plan) {
            let label = plan.label();
            let recorded = &plan.operation;
            let asked = request.operation;
            return Err(Blocker::by_code(format!(
                "step `{label}` is recorded as `{recorded}`, and the function asks for `{asked}`; give it another name"
            )));
        }

        check_call(history.step(number), &request).map_err(Blocker::by_code)?;

        // A named step may change its input. Note such a change, so that `check_shifts` can verify at the end of the
        // replay that no steps have swapped their names.
        if matches!(request.action, Action::Call) {
            self.changed_inputs.note_call(&request, number, plan);
        } else if plan.digest != request.digest {
            check_large_input(self.catalog(), history.step(number)).map_err(Blocker::by_code)?;
            self.changed_inputs.note(&request, number, self.unclaimed.digests(number));
        }
        check_event(self.catalog(), history.step(number), &request).map_err(Blocker::by_code)?;

        self.unclaimed.remove(number, plan);
        if let Some(claims) = &mut self.claims {
            claims.push(Claim { step: number, request: (*request).clone() });
        }

        let is_kept = |id| {
            self.numbers.get(id).is_some_and(|step| history.step(*step).compensation.is_some())
        };
        if matches!(&request.action, Action::Keep(covered) if !covered.iter().all(is_kept)) {
            // A release has added steps before this `keep`. The recorded `keep` does not cover them, so another one
            // must be planned.
            self.new.insert(id, request);
            return Ok(());
        }

        self.bind(id, request, number, history);
        if self.open.contains_key(&number) {
            self.resumed.push(number);
        }
        Ok(())
    }

    /// Another instance of this function, from its beginning.
    fn start_trial(&self, history: &RunHistory) -> Result<Self, Blocker> {
        Self::new(self.catalog(), &self.stream, history, self.stand_ins.build())
    }

    /// Runs a trial that fires the *unproven* timers. Such a timer is recorded for one time, but was matched to a
    /// request for another. Returns true if the function then ends without asking for the recorded times. That proves
    /// that the release has changed those timers rather than added new ones.
    fn ends_after_timers(&self, history: &RunHistory) -> bool {
        let Ok(mut trial) = self.start_trial(history) else { return false };

        // If the function asks for one of the recorded times, `deliver_results` fails, which ends the loop.
        while let Ok(answer) = trial.deliver_results(history) {
            if trial.has_ended(answer.as_ref()) {
                return true;
            }
            let timer = trial
                .stand_ins
                .unproven_timers(history)
                .find_map(|number| trial.open.remove(&number));
            // Give up if no unproven timer is left to fire. The function is waiting for some other step, and may still
            // ask for the recorded time after that step.
            let Some(timer) = timer else { break };
            trial.driver.deliver(timer.id, StepResult::Reply(Default::default()), history.began_at);
        }
        false
    }
}
