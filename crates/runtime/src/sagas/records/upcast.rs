//! Reads the inputs and results that a saga has recorded under a past version of a command.
//!
//! A saga may outlive a release. Suppose it has recorded the command `Reserve` and its reply in version 1, and the
//! function is then replayed with version 2. The recorded input must be upcast before it is compared with the
//! function's request, and the recorded reply before it is delivered. So a [`StoredResult`] has the schema of its time,
//! and a [`StepResult`] has the current schema.
//!
//! A release may also have renamed a field without raising the version. [`fields_in_doubt`] and [`result_in_doubt`]
//! look for such [renamed fields](crate::command::releases::renamed_fields).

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

/// Converts `result` for storage. A reply gets the current version of `command`, so that a later release can upcast
/// it. `command` is none for a step that is no command.
pub(crate) fn stored_result(
    catalog: &Catalog,
    command: Option<&str>,
    result: StepResult,
) -> StoredResult {
    let mut result = StoredResult::from(result);
    if let Some(command) = command
        && let Ok(entry) = catalog.get(command)
    {
        result.set_version(entry.schemas.version, *entry.reply_since);
    }
    result
}

/// The `recorded` result of the step with `plan`, as the function gets it. Only the reply of a command is upcast here.
pub(crate) fn current_result(
    catalog: &Catalog,
    plan: &Plan,
    recorded: &StoredResult,
) -> Result<StepResult, String> {
    let result = recorded.to_result(&plan.target);
    let entry = plan.command().map(|name| catalog.get(name));
    match (result, entry) {
        (StepResult::Reply(reply), Some(Ok(entry))) => {
            let upcast = entry.schemas.reply_of(&plan.operation, recorded.version(), &reply);
            upcast.map(StepResult::Reply)
        }
        (result, _) => Ok(result),
    }
}

/// The digests that the recorded input of `step` may have in the current schema. A replay compares requests with them.
///
/// There are several only if the plan has no version. If the plan lacks the input, or an operator has accepted another
/// input, the result is the digest in the plan.
pub(crate) fn current_digests(catalog: &Catalog, step: &RecordedStep) -> Vec<u64> {
    let plan = &step.plan;
    let stored_input = if step.is_input_accepted { None } else { plan.stored_input() };
    let Some((version, input)) = stored_input else { return vec![plan.digest] };
    let Ok(entry) = catalog.get(&plan.operation) else { return vec![plan.digest] };

    let upcast_from = |version| entry.schemas.upcast_digest(version, input);
    if version == 0 {
        // The input may be of any past version, or of the current one.
        (1..entry.schemas.version).filter_map(upcast_from).chain([plan.digest]).collect()
    } else {
        vec![upcast_from(version).unwrap_or(plan.digest)]
    }
}

/// The order of the elements in the recorded input of a step, in the current schema; none if it is not known. `digest`
/// is the one of the [`current_digests`] by which a request has matched the step.
pub(crate) fn current_order(catalog: &Catalog, plan: &Plan, digest: u64) -> Option<PayloadOrder> {
    // The plan of a large command has the order in place of the input.
    let Some(stored) = plan.kept_command() else { return plan.order };
    let schemas = catalog.get(&plan.operation).ok()?.schemas;
    let payload = schemas.payload_of(&stored).ok()?;

    // For a plan without a version, `digest` may come from an upcast from another version than `payload_of` assumes.
    // The order in `payload` says nothing about the matched input then.
    if (schemas.digest)(&payload) != digest {
        return None;
    }
    (schemas.order)(&payload)
}

/// False if `stored` is known to be another command than `command`, or to have another input. True if they are equal,
/// or if this build cannot compare them.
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

/// Decodes the recorded answer of a saga for its caller. The node that ran the saga may have had a newer release than
/// the caller's node.
pub(crate) fn decode_answer<M: Request>(answer: &StoredResult) -> Answer<M::Reply, M::Error> {
    decode_as::<M::Format, _, _>(M::NAME, &CommandSchemas::of::<M>(), answer)
}

/// The body of [`decode_answer`]. It is not generic over the command, so sagas with the same types of answer share its
/// code.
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
            // If the command's version is newer than this release's, the reply still has the schema of this release.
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

/// The findings about fields that this build may have renamed in a run's input, in its compensations, or in the answers
/// of its commands.
pub(crate) fn fields_in_doubt(catalog: &Catalog, history: &RunHistory) -> Vec<Finding> {
    let in_answers = history.steps.iter().filter_map(|step| {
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

    let compensations = history.steps.iter().filter_map(|step| step.plan.compensation.as_ref());
    let commands = compensations.chain([&history.began.input]);
    let in_commands = commands.filter_map(|command| catalog.field_in_doubt(command));
    in_commands.chain(in_answers).collect()
}

/// A finding about a field that this build may have renamed in the result of a call, or in an awaited event.
///
/// The catalog does not know these types. Only the `request` that a replay has matched to the step `number` does.
pub(crate) fn result_in_doubt(
    history: &RunHistory,
    number: u32,
    request: &StepRequest,
) -> Option<Finding> {
    let saga = &history.began.input.name;
    let step = history.step(number);
    let result = step.result()?.to_result(&step.plan.target);

    match (result, &request.action) {
        (StepResult::Reply(reply), _) => field_in_doubt(saga, "result", request.reread?, &reply),
        (StepResult::Event(event), Action::Event(matcher)) => {
            let shape = (matcher.shape)();
            // A panic of the program's code is ignored here, since the replay reports it.
            let reads_directly =
                catch_unwind(AssertUnwindSafe(|| (shape.reads_directly)(&event))).ok()?;
            // An event that is read through a past schema may well have other fields.
            if !reads_directly {
                return None;
            }
            field_in_doubt(saga, "event", shape.reread, &event.payload)
        }
        _ => None,
    }
}
