//! Decides which recorded step each request of a saga's function claims.
//!
//! The function makes a *request* for each step that it asks for. In a replay, a request *claims* the recorded step
//! that it corresponds to. A `keep` is the request of `saga.keep()`. It *covers* the steps that have succeeded so far,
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

use catga_vocabulary::saga::{Action, RequestId, StepRequest};

use super::mismatches::check_message;
use super::{Claim, Function};
use crate::sagas::records::record::Blocker;
use crate::sagas::records::run_history::RunHistory;
use crate::sagas::records::upcast::{check_call, check_event, check_large_input};
use crate::sagas::replay::stand_ins::{PlanBatch, ReplayProgress};
use crate::sagas::replay::unclaimed::{Likeness, has_same_kind};

/// A request that is left for the second pass.
struct UnmatchedRequest {
    id: RequestId,
    request: Box<StepRequest>,
    /// How far the replay had come when the function made the request.
    asked_at: ReplayProgress,
}

/// A request that is left for the third pass. Until then, it counts as new.
pub(super) struct UndecidedRequest {
    id: RequestId,
    /// How far the replay had come when the function made the request.
    asked_at: ReplayProgress,
}

impl Function {
    /// Runs the first two passes over the requests of the last poll.
    pub(super) fn match_requests(&mut self, history: &RunHistory) -> Result<(), Blocker> {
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
    pub(super) fn match_undecided(
        &mut self,
        history: &RunHistory,
        has_ended: bool,
    ) -> Result<(), Blocker> {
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
}
