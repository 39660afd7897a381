//! Places sagas, their steps and their compensations by the events in their streams.

use std::collections::BTreeMap;

use catga_operator_api::history::{Cause, CauseKind, CauseState, Gap, Remote};
use catga_runtime::{DecodedSagaEvent, SagaName, Trails};
use catga_vocabulary::{RecordedEvent, StreamName};
use serde_json::Value;

use super::{Index, Placement, Run, named, short};

impl Placement<'_> {
    /// Returns the cause that the event is about. A new saga without a parent is placed below `starter`.
    pub(super) fn saga_event(
        &mut self,
        event: &RecordedEvent,
        decoded: DecodedSagaEvent,
        starter: Option<Index>,
    ) -> Index {
        let DecodedSagaEvent { saga: name, step, plan, callee, json, .. } = decoded;
        let stream = &event.meta.stream;
        let change = event.name.trim_start_matches("catga.saga.");
        if !self.sagas.contains_key(stream) {
            self.begin_saga(event, name, starter);
        }
        let run = self.sagas.get_mut(stream).expect("the saga is placed");
        let saga = run.saga;
        if change == "began" {
            run.plans.clear();
            run.steps.clear();
        } else if let Some((step, plan)) = step.zip(plan) {
            run.plans.insert(step, plan);
        }
        let command = match step {
            Some(step) => run.plans.get(&step).map(|plan| plan.operation.as_str()),
            None => self.causes[saga].name.as_deref(),
        };
        let (awaited, code) = Trails(self.node).result(event, command);
        let is_compensation = change.contains("compensat")
            || json["isCompensation"] == true
            || (change == "called" && self.causes[saga].state != CauseState::Open);
        let step = step.and_then(|step| self.step(stream, step, is_compensation));
        if ["retried", "skipped", "replaced", "accepted"].iter().any(|end| change.ends_with(end)) {
            let detail = json["operator"].as_str().map(str::to_owned);
            let repair = named(CauseKind::Repair, change, CauseState::Done);
            self.push(Some(step.unwrap_or(saga)), Cause { detail, ..repair });
        }
        let awaited = awaited.map(|offset| self.position(offset));
        let Some(index) = step.or((change == "answered").then_some(saga)) else { return saga };
        let cause = self.change(index);
        cause.began.get_or_insert_with(|| event.meta.at.to_string());
        match change {
            "step-planned" => cause.state = CauseState::Open,
            "step-completed" | "result-deferred" | "answered" => {
                (cause.state, cause.error) = outcome(&json, code);
                cause.awaited = awaited;
            }
            "step-compensated" => cause.state = CauseState::Done,
            "step-abandoned" | "compensation-skipped" => cause.state = CauseState::Dropped,
            "compensation-replaced" => cause.name = json["command"].as_str().map(str::to_owned),
            _ => {}
        }
        if let Some(failures) = json["failures"]["count"].as_u64() {
            *cause.failures.get_or_insert(0) += failures as u32;
        }
        if let Some(callee) = callee {
            let position = callee.position.map(|position| position.to_string());
            cause.remote = Some(Remote { application: Some(callee.application), position });
        }
        index
    }

    fn begin_saga(&mut self, first: &RecordedEvent, name: SagaName, starter: Option<Index>) {
        if first.meta.version > 1 {
            self.gap(Gap::Forgotten);
        }
        let step = self.children.get(&(name.command.clone(), name.key.clone())).copied();
        let cause = named(CauseKind::Saga, &name.command, CauseState::Open);
        let saga = Some(name);
        let began = Some(first.meta.at.to_string());
        let saga = self.push(step.or(starter), Cause { saga, began, ..cause });
        let run = Run { saga, plans: BTreeMap::new(), steps: BTreeMap::new() };
        self.sagas.insert(first.meta.stream.clone(), run);
    }

    /// The cause of a step or of its compensation. None if the step runs nothing, or its plan is forgotten.
    pub(super) fn step(
        &mut self,
        stream: &StreamName,
        step: u32,
        is_compensation: bool,
    ) -> Option<Index> {
        let run = self.sagas.get(stream)?;
        if let Some(known) = run.steps.get(&(step, is_compensation)) {
            return Some(*known);
        }
        let saga = run.saga;
        let plan = run.plans.get(&step)?.clone();
        let (kind, name, detail) = match plan.kind {
            _ if is_compensation => (CauseKind::Compensation, plan.compensation?, plan.name),
            "compensation" | "keep" | "deadline" => return None,
            kind => (CauseKind::Step, plan.name, kind.to_owned()),
        };
        let of_saga = self.causes[saga].saga.clone();
        let cause = named(kind, &name, CauseState::Open);
        let index = self.push(Some(saga), Cause { saga: of_saga, detail: Some(detail), ..cause });
        if !is_compensation && let Some(child) = plan.child {
            self.children.insert((child.command, child.key), index);
        }
        self.sagas.get_mut(stream)?.steps.insert((step, is_compensation), index);
        Some(index)
    }
}

/// The state and the error in the decoded event of a result.
fn outcome(event: &Value, code: Option<&str>) -> (CauseState, Option<String>) {
    let (state, error) = match (event["result"].get("rejection"), event["result"].get("fault")) {
        (Some(error), _) => (CauseState::Rejected, error),
        (_, Some(error)) => (CauseState::Faulted, error),
        _ => return (CauseState::Done, None),
    };
    let text = code.or(error.as_str());
    (state, Some(text.map_or_else(|| short(&error.to_string()), short)))
}
