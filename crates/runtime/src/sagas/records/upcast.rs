//! Reads what a saga has recorded under a past version of a command. A [`StepResult`] has the current schema.

use std::panic::{AssertUnwindSafe, catch_unwind};

use catga_core::saga::{Action, StepRequest, StepResult};
use catga_core::{
    Answer, DomainError, EncodedCommand, Fault, FaultCode, Format, Outcome, Request, Wire,
};

use super::event::{Plan, StoredResult};
use super::run_history::{RecordedStep, RunHistory};
use crate::Finding;
use crate::command::catalog::Catalog;
use crate::command::payload_order::PayloadOrder;
use crate::command::releases::renamed_fields::field_in_doubt;
use crate::command::schemas::CommandSchemas;
use crate::command::stored::StoredCommand;

/// Encodes the result of the command `name`, or of a step that is no command.
pub(crate) fn stored_result(
    catalog: &Catalog,
    name: Option<&str>,
    result: StepResult,
) -> StoredResult {
    let mut result = StoredResult::from(result);
    if let Some(Ok(entry)) = name.map(|name| catalog.get(name)) {
        result.set_version(entry.schemas.version, *entry.reply_since);
    }
    result
}

/// The recorded result of a step, as the function gets it.
pub(crate) fn current_result(
    catalog: &Catalog,
    plan: &Plan,
    recorded: &StoredResult,
) -> Result<StepResult, String> {
    match (recorded.to_result(&plan.target), plan.command().map(|name| catalog.get(name))) {
        (StepResult::Reply(reply), Some(Ok(entry))) => entry
            .schemas
            .reply_of(&plan.operation, recorded.version(), &reply)
            .map(StepResult::Reply),
        (result, _) => Ok(result),
    }
}

/// The findings about fields that this build may have renamed in the input, the answers or the compensations of a run.
pub(crate) fn fields_in_doubt(catalog: &Catalog, history: &RunHistory) -> Vec<Finding> {
    let answers = history.steps.iter().filter_map(|step| {
        let name = step.plan.command()?;
        let result = step.result()?;
        let entry = catalog.get(name).ok()?;
        match current_result(catalog, &step.plan, result).ok()? {
            StepResult::Reply(reply) => field_in_doubt(name, "reply", entry.reread_reply, &reply),
            StepResult::Rejection(error) => {
                field_in_doubt(name, "rejection", entry.reread_rejection, &error.payload)
            }
            _ => None,
        }
    });
    let compensations = history.steps.iter().filter_map(|it| it.plan.compensation.as_ref());
    let commands = compensations.chain([&history.began.input]);
    commands.filter_map(|it| catalog.field_in_doubt(it)).chain(answers).collect()
}

/// The same for the result of a call or a wait, whose type only the `request` of the step `number` knows.
pub(crate) fn result_in_doubt(
    history: &RunHistory,
    number: u32,
    request: &StepRequest,
) -> Option<Finding> {
    let saga = &history.began.input.name;
    let step = history.step(number);
    let result = step.result()?;
    match (result.to_result(&step.plan.target), &request.action) {
        (StepResult::Reply(reply), _) => field_in_doubt(saga, "result", request.reread?, &reply),
        (StepResult::Event(event), Action::Event(matcher)) => {
            let shape = (matcher.shape)();
            // The replay reports a panic.
            let is_direct =
                catch_unwind(AssertUnwindSafe(|| (shape.reads_directly)(&event))).ok()?;
            field_in_doubt(saga, "event", is_direct.then_some(shape.reread)?, &event.payload)
        }
        _ => None,
    }
}

/// The possible digests of a step's input in the current schema, or the recorded digest if the plan lacks the input.
/// There are several only if the plan has no version.
pub(crate) fn current_digests(catalog: &Catalog, step: &RecordedStep) -> Vec<u64> {
    let plan = &step.plan;
    let kept = plan.kept_input().filter(|_| !step.is_input_accepted);
    let Some(((schema, input), Ok(entry))) = kept.map(|kept| (kept, catalog.get(&plan.operation)))
    else {
        return vec![plan.digest];
    };
    let upcast = |version| entry.schemas.upcast_digest(version, input);
    match schema {
        0 => (1..entry.schemas.version).filter_map(upcast).chain([plan.digest]).collect(),
        version => vec![upcast(version).unwrap_or(plan.digest)],
    }
}

/// The order within the input of a step whose digest in the current schema is `digest`; none if it is not known.
pub(crate) fn current_order(catalog: &Catalog, plan: &Plan, digest: u64) -> Option<PayloadOrder> {
    let Some(stored) = plan.kept_command() else { return plan.order };
    let schemas = catalog.get(&plan.operation).ok()?.schemas;
    // A plan without a version may have been matched by an upcast that this does not repeat.
    let payload = schemas.payload_of(&stored).ok().filter(|it| (schemas.digest)(it) == digest)?;
    (schemas.order)(&payload)
}

/// False only if `stored` is known to be another command than `command`.
pub(crate) fn may_be_same(
    catalog: &Catalog,
    stored: &StoredCommand,
    command: &EncodedCommand,
) -> bool {
    let is_same = || {
        let schemas = catalog.get(&stored.name)?.schemas;
        schemas.is_same(stored, &command.payload, |order| order.tuples)
    };
    stored.name == command.name && is_same() != Ok(false)
}

/// Decodes the answer of a saga, whose leader may have a newer release than the caller.
pub(crate) fn decode_answer<M: Request>(answer: &StoredResult) -> Answer<M::Reply, M::Error> {
    decode_as::<M::Format, _, _>(M::NAME, &CommandSchemas::of::<M>(), answer)
}

/// Shared by the sagas with the same types of answer.
fn decode_as<F: Format, R: Wire, E: DomainError>(
    name: &str,
    schemas: &CommandSchemas,
    answer: &StoredResult,
) -> Answer<R, E> {
    let current = match answer.to_result("") {
        StepResult::Reply(_) if answer.schema_since > schemas.version => Err(format!(
            "its reply has another schema since version {}, and this release has version {}",
            answer.schema_since, schemas.version
        )),
        StepResult::Reply(reply) => {
            let version = answer.version().map(|version| version.min(schemas.version));
            schemas.reply_of(name, version, &reply).map(StepResult::Reply)
        }
        other => Ok(other),
    };
    current.and_then(StepResult::answer::<F, _, _>).map_err(|why| {
        let message = format!("cannot decode the recorded answer of saga `{name}`: {why}");
        Fault::new(FaultCode::Unreadable, message).with_outcome(Outcome::Unknown)
    })?
}
