use std::collections::{BTreeMap, BTreeSet};

use catga_core::saga::{Action, Driver, RequestId, SagaInfo, StepRequest, StepResult};
use catga_journal::failpoints::Failpoint;

use super::id_names::IdNames;
use super::instance::Instance;
use super::record::Blocker;
use super::run_history::RunHistory;
use super::unclaimed::{UnclaimedSteps, has_same_kind};
use super::upcast::current_result;
use crate::agenda::catalog::{Catalog, Handler};
use crate::payload_json;

/// The maximum length of an input in an error message.
const INPUT_CHARS_MAX: usize = 130;

/// The running function of a saga, with the recorded step of each of its requests.
pub(super) struct Function {
    pub(super) driver: Driver,
    pub(super) numbers: BTreeMap<RequestId, u32>,
    /// The planned steps that the function holds and that have no result.
    pub(super) open: BTreeMap<u32, (RequestId, Box<StepRequest>)>,
    /// The requests that have no plan yet.
    pub(super) new: BTreeMap<RequestId, Box<StepRequest>>,
    /// The open steps that were planned before this function started, until the machine has checked them.
    pub(super) resumed: Vec<u32>,
    /// The steps that the function has dropped, until the machine has recorded that.
    pub(super) dropped: Vec<u32>,
    /// The steps whose results are not delivered to the function yet, in the order of the results.
    undelivered: BTreeMap<u32, (RequestId, u32)>,
    pub(super) ids: IdNames,
    unclaimed: UnclaimedSteps,
    names: BTreeSet<String>,
    /// True if this build planned all steps, so a replay must request all of them again.
    is_same_build: bool,
}

impl Function {
    pub(super) fn start(
        catalog: &Catalog,
        saga: &Instance,
        is_same_build: bool,
    ) -> Result<Self, Blocker> {
        let (history, began) = (&saga.history, &saga.history.began);
        let entry = catalog.get(&began.input.name).map_err(Blocker::by_code)?;
        let Handler::Saga(start) = &entry.handler else {
            return Err(Blocker::by_code(format!(
                "the handler of `{}` is no saga any more",
                began.input.name
            )));
        };
        let (stream, context) = (saga.id.stream().clone(), began.context.to_context());
        let run = if Failpoint::OneIdForTwoRuns.is_active() { 0 } else { began.run };
        let info = SagaInfo { stream, run, began: history.began_at, context };
        Ok(Self {
            driver: start(entry.schemas.payload_of(&began.input).map_err(Blocker::by_code)?, info),
            numbers: BTreeMap::new(),
            open: BTreeMap::new(),
            new: BTreeMap::new(),
            resumed: Vec::new(),
            dropped: Vec::new(),
            undelivered: BTreeMap::new(),
            ids: IdNames::of(history),
            unclaimed: UnclaimedSteps::of(catalog, history),
            names: BTreeSet::new(),
            is_same_build,
        })
    }

    /// Delivers the recorded results that the function requests, one at a time and in order. Returns its answer, if it
    /// finishes. [`new`](Self::new) holds its unplanned requests, even after an error.
    pub(super) fn replay(
        &mut self,
        catalog: &Catalog,
        history: &RunHistory,
    ) -> Result<Option<StepResult>, Blocker> {
        loop {
            let end = self.driver.poll().cloned().transpose();
            for id in self.driver.take_dropped() {
                self.new.remove(&id);
                let number = self.numbers.get(&id);
                self.dropped.extend(number.filter(|number| self.open.remove(number).is_some()));
            }
            self.ids.ask(self.driver.take_ids());
            let matched = self.match_requests(history);
            let answer = end.map_err(Blocker::by_code)?;
            matched?;
            let Some((_, (id, number))) = self.undelivered.pop_first().filter(|_| answer.is_none())
            else {
                return self.check_unclaimed(catalog, history).map(|()| answer);
            };
            let step = history.step(number);
            let completion = step.completion.as_ref().expect("an undelivered step has a result");
            let result = current_result(catalog, &step.plan, &completion.result)
                .map_err(Blocker::by_code)?;
            self.driver.deliver(id, result, completion.at);
        }
    }

    /// True if the function has asked for each recorded step.
    pub(super) fn has_claimed_all(&self) -> bool {
        self.unclaimed.first().is_none()
    }

    /// Connects a request with the step `number`.
    pub(super) fn bind(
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
    pub(super) fn queue_result(&mut self, number: u32, history: &RunHistory) {
        if let Some(completion) = &history.step(number).completion
            && let Some((id, _)) = self.open.remove(&number)
        {
            self.undelivered.insert(completion.order, (id, number));
        }
    }

    /// True if the function awaits the step now.
    pub(super) fn probe(&mut self, number: u32) -> bool {
        self.open.get(&number).is_some_and(|(id, _)| self.driver.probe(*id))
    }

    /// False if the function is known to hold the step without awaiting it.
    pub(super) fn awaits(&self, number: u32) -> bool {
        self.open.get(&number).is_some_and(|(id, _)| self.driver.is_awaited(*id))
    }

    /// Describes suspected renames after a replay. They are only warnings: an added or removed step or id looks the
    /// same.
    pub(super) fn suspected_renames(&self, history: &RunHistory) -> Vec<String> {
        let steps = self.new.values().filter_map(|request| {
            let name = request.name.as_ref().filter(|_| matches!(request.action, Action::Call | Action::Command(_)))?;
            let recorded = history.step(self.unclaimed.named_like(request, history)?).plan.label();
            Some(format!(
                "the function asks for the new step `{name}` and has not asked for the recorded step `{recorded}`; \
                 if that was renamed, it runs again"
            ))
        });
        let mut claimed = history
            .steps
            .iter()
            .zip(0..)
            .filter(|(step, number)| !self.unclaimed.contains(*number, &step.plan));
        let id = claimed.find_map(|(step, _)| {
            let (name, step) = (self.ids.in_place_of(&step.plan.ids)?, step.plan.label());
            Some(format!(
                "the function calls `saga.id` with the new name `{name}` and omits a name recorded at step `{step}`; if \
                 the name was changed, external systems get another key: restore the former name"
            ))
        });
        steps.chain(id).collect()
    }

    /// Matches all requests, and returns the first failure.
    fn match_requests(&mut self, history: &RunHistory) -> Result<(), Blocker> {
        let (mut others, mut matched) = (Vec::new(), Ok(()));
        for (id, request) in self.driver.take_boxed_requests() {
            if let Some(name) =
                request.name.as_ref().filter(|name| !self.names.insert((*name).clone()))
            {
                matched = matched.and(Err(Blocker::by_code(format!(
                    "two steps are called `{name}`; give each its own name: `saga.run(&(\"{name}\", number), …)`"
                ))));
                continue;
            }
            match self.unclaimed.same(&request) {
                Some(number) => matched = matched.and(self.claim(id, request, number, history)),
                None => others.push((id, request)),
            }
        }
        for (id, request) in others {
            // A recorded time or compensation takes precedence over the value that a new release requests.
            let stands = request.name.is_none()
                && matches!(
                    request.action,
                    Action::Timer(_) | Action::Deadline(_) | Action::Compensation(_)
                );
            match self.unclaimed.similar(&request).filter(|_| stands) {
                Some(number) => matched = matched.and(self.claim(id, request, number, history)),
                None => _ = self.new.insert(id, request),
            }
        }
        matched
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
            let (label, recorded, asked) = (plan.label(), &plan.operation, request.operation);
            return Err(Blocker::by_code(format!(
                "step `{label}` is recorded as `{recorded}`, and the function asks for `{asked}`; give it another name"
            )));
        }
        self.unclaimed.remove(number, plan);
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

    /// Rejects a function that would repeat a recorded step with another input or name, or that is not deterministic.
    fn check_unclaimed(&self, catalog: &Catalog, history: &RunHistory) -> Result<(), Blocker> {
        for request in self.new.values() {
            if let Some(name) = &request.name
                && let Some(number) = self.unclaimed.with_compensation(catalog, request, history)
            {
                let reason = format!(
                    "the new step `{name}` has the same compensation as the recorded step `{}`, so compensating \
                     that step could also revert the new one; run `sagas accept` if the step was renamed, \
                     or `sagas skip` to run it as a separate step",
                    history.step(number).plan.label()
                );
                return Err(Blocker {
                    step: Some(number),
                    name: Some(name.clone()),
                    ..Blocker::by_code(reason)
                });
            }
            if let Action::Command(command) = &request.action
                && let Some(number) = self.unclaimed.similar(request)
            {
                let (recorded, asked) =
                    (input_text(&history.step(number).plan.input), input_text(&command.payload));
                let reason = format!(
                    "`{}` is recorded with {recorded}, but the function now requests it with {asked}; run \
                     `sagas accept` to keep the recorded step, or `sagas skip` to run it as a separate step",
                    command.name
                );
                return Err(Blocker {
                    step: Some(number),
                    digest: Some(request.digest),
                    ..Blocker::by_code(reason)
                });
            }
        }
        if self.is_same_build
            && let Some(number) = self.unclaimed.first()
        {
            let asked = self.new.values().next().map(|request| format!("`{}`", request.label()));
            return Err(Blocker::by_code(format!(
                "the function is not deterministic: step `{}` is recorded, but a replay by the same build requests \
                 {}; the function must not read clocks, random numbers, \
                 views or settings outside of `saga.run(…)`",
                history.step(number).plan.label(),
                asked.as_deref().unwrap_or("no such step"),
            )));
        }
        Ok(())
    }
}

fn input_text(input: &[u8]) -> String {
    if input.is_empty() {
        return "a large input".to_owned();
    }
    payload_json(input).to_string().chars().take(INPUT_CHARS_MAX).collect()
}
