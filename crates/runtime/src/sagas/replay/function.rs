//! Replays the function of a saga: recorded results go in, and the requests that have no step yet come out.

mod drops;
mod renamed_ids;
mod renames;
mod shifts;
mod suspicions;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, BinaryHeap};
use std::sync::Arc;

use catga_core::StreamName;
use catga_core::saga::{Action, Driver, RequestId, SagaInfo, StepRequest, StepResult};
use catga_core::sorted::{VecMap, VecSet, sort};
use catga_journal::failpoints::Failpoint;

use self::drops::DropTrials;
use self::shifts::ChangedInputs;
use super::id_names::IdNames;
use super::stand_ins::{Batch, Place, StandIns, batch_of};
use super::unclaimed::{Likeness, UnclaimedSteps, has_same_kind};
use crate::command::catalog::{Catalog, Handler, SagaHandler};
use crate::command::sends::CurrentJob;
use crate::sagas::records::instance::Instance;
use crate::sagas::records::record::Blocker;
use crate::sagas::records::run_history::RunHistory;
use crate::sagas::records::upcast::current_result;

/// The running function of a saga, with the recorded step of each of its requests.
pub(crate) struct Function {
    pub(crate) driver: Driver,
    pub(crate) numbers: VecMap<RequestId, u32>,
    /// The planned steps that the function holds and that have no result.
    pub(crate) open: VecMap<u32, (RequestId, Box<StepRequest>)>,
    /// The requests that have no plan yet.
    pub(crate) new: BTreeMap<RequestId, Box<StepRequest>>,
    /// The open steps that were planned before this function started, until the machine has checked them.
    pub(crate) resumed: Vec<u32>,
    /// The steps that the function has dropped, until the machine has recorded that.
    pub(crate) dropped: Vec<u32>,
    /// The steps whose results are not delivered to the function yet, in the order of the results.
    undelivered: BinaryHeap<Reverse<(u32, RequestId, u32)>>,
    /// The request of each recorded step, if a rehearsal wants them.
    pub(super) claimed: Option<Vec<(u32, StepRequest)>>,
    pub(crate) ids: IdNames,
    /// The job of its calls, from the first attempt on.
    pub(crate) job: Option<CurrentJob>,
    unclaimed: UnclaimedSteps,
    stand_ins: StandIns,
    changed: ChangedInputs,
    /// The new requests without a result for which a recorded step may stand in, until the end of the replay.
    unsettled: Vec<(RequestId, Place)>,
    /// True if a request may have the result of another step.
    is_in_doubt: bool,
    /// A step that the function has asked for with a list in another order.
    reordered: Option<u32>,
    /// The recorded steps that a trial has shown the function to ask for later.
    asked_later: VecSet<u32>,
    /// The highest order among the results that the function has got.
    latest_result: Option<u32>,
    /// The same, before the function asked for the first of the new requests.
    result_before_new: Option<u32>,
    /// The step whose result a trial does not get.
    withheld: Option<u32>,
    drop_trials: DropTrials,
    stream: StreamName,
    names: BTreeSet<String>,
    /// True if this build planned all steps, so a replay must request all of them again.
    is_same_build: bool,
}

impl Function {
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
        Ok(Self {
            driver: start(input, info).with_id_salt(began.id_salt),
            numbers: VecMap::new(),
            open: VecMap::new(),
            new: BTreeMap::new(),
            resumed: Vec::new(),
            dropped: Vec::new(),
            undelivered: BinaryHeap::new(),
            claimed: None,
            ids: IdNames::of(history),
            job: None,
            unclaimed: UnclaimedSteps::of(catalog, history),
            stand_ins: StandIns::new(build),
            changed: ChangedInputs::default(),
            unsettled: Vec::new(),
            is_in_doubt: false,
            reordered: None,
            asked_later: VecSet::new(),
            latest_result: None,
            result_before_new: None,
            withheld: None,
            drop_trials: DropTrials::default(),
            stream: stream.clone(),
            names: BTreeSet::new(),
            is_same_build: false,
        })
    }

    /// Another instance of this function, from its beginning.
    fn trial(&self, history: &RunHistory) -> Result<Self, Blocker> {
        Self::new(self.catalog(), &self.stream, history, self.stand_ins.build())
    }

    fn catalog(&self) -> &Arc<Catalog> {
        &self.unclaimed.catalog
    }

    /// Delivers the recorded results that the function requests, one at a time and in order. Returns its answer, if it
    /// finishes. [`new`](Self::new) holds its unplanned requests, even after an error.
    pub(crate) fn replay(&mut self, history: &RunHistory) -> Result<Option<StepResult>, Blocker> {
        let answer = self.deliver_results(history);
        let has_ended = answer.as_ref().is_ok_and(|answer| self.has_ended(answer.as_ref()));
        let settled = self.settle(history, has_ended);
        let answer = answer?;
        settled?;
        let unproven = self.stand_ins.unproven(history).next();
        if let Some(timer) = unproven {
            if !has_ended && !self.ends_after_timers(history) {
                self.is_in_doubt = true;
                return Err(self.stand_ins.doubt(timer, history));
            }
            self.stand_ins.prove_timers();
        }
        if !self.changed.is_empty() {
            self.check_shifts(history).inspect_err(|_| self.is_in_doubt = true)?;
        }
        self.check_unclaimed(history)?;
        self.check_renames(history).inspect_err(|_| self.is_in_doubt = true)?;
        Ok(answer)
    }

    fn deliver_results(&mut self, history: &RunHistory) -> Result<Option<StepResult>, Blocker> {
        loop {
            let end = self.driver.poll().cloned().transpose();
            for id in self.driver.take_dropped() {
                self.new.remove(&id);
                let number = self.numbers.get(&id);
                self.dropped.extend(number.filter(|number| self.open.remove(*number).is_some()));
            }
            self.ids.ask(self.driver.take_ids());
            let matched = self.match_requests(history);
            let answer = end.map_err(Blocker::by_code)?;
            matched?;
            let (Some(Reverse((_, id, number))), None) = (self.undelivered.pop(), &answer) else {
                return Ok(answer);
            };
            let step = history.step(number);
            let completion = step.completion.as_ref().expect("an undelivered step has a result");
            let result = current_result(self.catalog(), &step.plan, &completion.result)
                .map_err(Blocker::by_code)?;
            self.driver.deliver(id, result, completion.at);
            self.stand_ins.delivered(number);
            self.latest_result = self.latest_result.max(Some(completion.order));
            if self.new.is_empty() {
                self.result_before_new = self.latest_result;
            }
        }
    }

    fn has_ended(&self, answer: Option<&StepResult>) -> bool {
        answer.is_some() || self.new.values().any(|it| matches!(it.action, Action::Again(_)))
    }

    /// Fires the unproven timers in another replay. True if the function then ends without asking for their times.
    fn ends_after_timers(&self, history: &RunHistory) -> bool {
        let Ok(mut trial) = self.trial(history) else {
            return false;
        };
        while let Ok(answer) = trial.deliver_results(history) {
            if trial.has_ended(answer.as_ref()) {
                return true;
            }
            let timer = trial.stand_ins.unproven(history).find_map(|it| trial.open.remove(&it));
            let Some((id, _)) = timer else { break };
            trial.driver.deliver(id, StepResult::Reply(Default::default()), history.began_at);
        }
        false
    }

    /// True if the function has asked for each recorded step.
    pub(crate) fn has_claimed_all(&self) -> bool {
        self.unclaimed.first().is_none() && !self.is_in_doubt
    }

    /// Connects a request with the step `number`.
    pub(crate) fn bind(
        &mut self,
        id: RequestId,
        request: Box<StepRequest>,
        number: u32,
        history: &RunHistory,
    ) {
        self.numbers.insert(id, number);
        if history.step(number).plan.kind().has_result() {
            self.open.insert(number, (id, request));
            self.queue_result(number, history);
        }
    }

    /// Queues the result of an open step for the next replay, if the history has one.
    pub(crate) fn queue_result(&mut self, number: u32, history: &RunHistory) {
        if let Some(completion) = &history.step(number).completion
            && self.withheld != Some(number)
            && let Some((id, _)) = self.open.remove(&number)
        {
            self.undelivered.push(Reverse((completion.order, id, number)));
        }
    }

    /// True if the function awaits the step now.
    pub(crate) fn probe(&mut self, number: u32) -> bool {
        self.open.get(&number).is_some_and(|(id, _)| self.driver.probe(*id))
    }

    /// False if the function is known to hold the step without awaiting it.
    pub(crate) fn awaits(&self, number: u32) -> bool {
        self.open.get(&number).is_some_and(|(id, _)| self.driver.is_awaited(*id))
    }

    /// Matches all requests, and returns the first failure.
    fn match_requests(&mut self, history: &RunHistory) -> Result<(), Blocker> {
        let mut others = Vec::new();
        let mut matched = Ok(());
        let requests: Vec<_> = self.driver.take_boxed_requests().collect();
        let events = requests.iter().filter(|(_, it)| matches!(it.action, Action::Event(_)));
        let found = events.map(|(_, it)| self.unclaimed.find(history, it));
        let mut waits: Vec<_> = found.map(|it| Some(batch_of(it?.0, history))).collect();
        sort(&mut waits);
        for (id, request) in requests {
            if let Some(name) =
                request.name.as_ref().filter(|name| !self.names.insert((*name).clone()))
            {
                matched = matched.and(Err(Blocker::by_code(format!(
                    "two steps are called `{name}`; give each its own name, as in `saga.run(&(\"{name}\", id_of_item), …)`"
                ))));
                continue;
            }
            let same = match self.same_step(&request, &waits, history) {
                Ok(same) => same,
                Err(block) => {
                    (matched, self.is_in_doubt) = (matched.and(Err(block)), true);
                    continue;
                }
            };
            // A `keep` is recorded only if the compensations that it covers are.
            let is_unsettled = matches!(request.action, Action::Keep(_))
                && !(self.unsettled.is_empty() && others.is_empty());
            match same.filter(|_| !is_unsettled) {
                Some(number) => {
                    self.stand_ins.claimed(number, history);
                    matched = matched.and(self.claim(id, request, number, history));
                }
                None => others.push((id, request, self.stand_ins.place)),
            }
        }
        for (id, request, place) in others {
            let stand_in = match &request.action {
                Action::Command(_) => {
                    let found = self.unclaimed.find(history, &request).map(|it| it.0);
                    self.reordered = self.reordered.or(found);
                    found
                }
                Action::Timer(_) if request.name.is_none() => {
                    self.stand_ins.time_for(&request, place, &self.unclaimed, history)
                }
                Action::Compensation(_) | Action::Deadline(_) | Action::Keep(_) => {
                    let may_be_recorded = self.unclaimed.all_similar(&request).next().is_some();
                    self.unsettled.extend(may_be_recorded.then_some((id, place)));
                    None
                }
                _ => None,
            };
            match stand_in {
                Some(number) => {
                    self.stand_ins.add(number, &request, history);
                    matched = matched.and(self.claim(id, request, number, history));
                }
                None => _ = self.new.insert(id, request),
            }
        }
        matched
    }

    /// The recorded step with the name or the input of `request`. Fails if the request may be another step.
    fn same_step(
        &self,
        request: &StepRequest,
        waits: &[Option<Batch>],
        history: &RunHistory,
    ) -> Result<Option<u32>, Blocker> {
        let same = if matches!(request.action, Action::Timer(_)) && request.name.is_none() {
            self.stand_ins.same_timer(request, waits, &self.unclaimed, history)?
        } else {
            let found = self.unclaimed.find(history, request);
            found.filter(|(_, likeness)| *likeness == Likeness::Same).map(|(number, _)| number)
        };
        same.map_or(Ok(()), |number| renames::check_message(request, number, history))?;
        self.stand_ins.check(request, same.is_some(), (&self.unclaimed, history))?;
        Ok(same)
    }

    /// Matches the [unsettled](Self::unsettled) requests, and returns the first failure. A request in doubt is dropped,
    /// so that it is not recorded before the pause.
    fn settle(&mut self, history: &RunHistory, has_ended: bool) -> Result<(), Blocker> {
        let mut settled = Ok(());
        for (id, place) in std::mem::take(&mut self.unsettled) {
            let Some(request) = self.new.remove(&id) else { continue };
            let found = self.unclaimed.find(history, &request);
            let stand_in = match (found, &request.action) {
                (Some((number, _)), _) => Ok(Some(number)),
                (None, Action::Keep(_)) => Ok(None),
                (None, _) => {
                    self.stand_ins.settle((&request, place), has_ended, &self.unclaimed, history)
                }
            };
            match stand_in {
                Ok(Some(number)) => {
                    if !matches!(request.action, Action::Keep(_)) {
                        self.stand_ins.add(number, &request, history);
                    }
                    settled = settled.and(self.claim(id, request, number, history));
                }
                Ok(None) => _ = self.new.insert(id, request),
                Err(block) => settled = settled.and(Err(block)),
            }
        }
        settled
    }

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
        if matches!(request.action, Action::Call) {
            self.changed.note_call(&request, number, plan);
        } else if plan.digest != request.digest {
            self.changed.note(&request, number, self.unclaimed.digests(number));
        }
        self.unclaimed.remove(number, plan);
        if let Some(claimed) = &mut self.claimed {
            claimed.push((number, (*request).clone()));
        }
        let is_kept = |id| {
            self.numbers.get(id).is_some_and(|step| history.step(*step).compensation.is_some())
        };
        if matches!(&request.action, Action::Keep(kept) if !kept.iter().all(is_kept)) {
            // A release has added steps before it.
            self.new.insert(id, request);
            return Ok(());
        }
        self.bind(id, request, number, history);
        self.resumed.extend(self.open.contains_key(&number).then_some(number));
        Ok(())
    }
}
