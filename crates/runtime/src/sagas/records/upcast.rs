//! Reads the inputs and results that a saga has recorded under a past version of a command.
//!
//! A saga may outlive a release. Suppose it has recorded the command `Reserve` and its reply in version 1, and the
//! function is then replayed with version 2. The recorded input must be upcast before it is compared with the
//! function's request, and the recorded reply before it is delivered. A [`StoredResult`] keeps the schema with which it
//! was recorded, while a [`StepResult`] is always in the current schema.
//!
//! Another release may also have recorded a value that this one would drop. [`check_commands`] and [`check_call`] find
//! such values, and the saga then pauses until a release reads them.

use catga_vocabulary::saga::{Action, StepRequest, StepResult};
use catga_vocabulary::{
    Answer, DomainError, EncodedCommand, Fault, FaultCode, Format, Outcome, Request, Wire,
};

use super::event::{Plan, StoredResult};
use super::run_history::{RecordedStep, RunHistory};
use crate::command::catalog::Catalog;
use crate::command::payload_order::PayloadOrder;
use crate::command::schemas::CommandSchemas;
use crate::command::stored::StoredCommand;

/// Converts `result` for storage. A reply is marked with the current version of `command`, so that a later release can
/// upcast it. `command` is `None` if the step does not run a command.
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

/// Converts the `recorded` result of the step with `plan` into the form that the function gets. Only the reply of a
/// command is upcast here.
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

/// Fails if this build would drop a value of the event that `step` has received. `request` has claimed the step.
pub(crate) fn check_event(
    catalog: &Catalog,
    step: &RecordedStep,
    request: &StepRequest,
) -> Result<(), String> {
    if let Action::Event(matcher) = &request.action
        && let Some(releases) = &catalog.releases
        && let Some(result) = step.result()
        && let StepResult::Event(event) = result.to_result(&step.plan.target)
    {
        let checked = releases.catalog.check_received((matcher.shape)(), &event);
        checked.map_err(|fault| fault.message().to_owned())?;
    }
    Ok(())
}

/// The digests that the recorded input of `step` may have in the current schema. A *digest* is a hash of an input that
/// ignores the order of its elements. A replay compares requests with these digests.
///
/// There are several only if the step's plan (its recorded description) lacks the command's version, so that each
/// version has to be tried. If the plan lacks the input, or an operator has accepted another input, nothing is upcast
/// and the plan's own digest is returned.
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

/// The order hashes of a step's recorded input, in the current schema; `None` if they are not known. They tell `(1, 2)`
/// from `(2, 1)`, which have the same digest.
///
/// `digest` is the one among the step's [`current_digests`] that a request has matched.
pub(crate) fn current_order(catalog: &Catalog, plan: &Plan, digest: u64) -> Option<PayloadOrder> {
    // The plan of a large command does not store the input, but stores its order hashes instead.
    let Some(stored) = plan.kept_command() else { return plan.order };
    let schemas = catalog.get(&plan.operation).ok()?.schemas;
    let payload = schemas.payload_of(&stored).ok()?;

    // If the plan records no version, `payload_of` assumes one, but the request may have matched the upcast of a
    // different version. `payload` is then not the matched input, so its order is of no use.
    if (schemas.digest)(&payload) != digest {
        return None;
    }
    (schemas.order)(&payload)
}

/// False if `stored` and `command` are known to differ, in their names or in their inputs. True if they are equal, or
/// if this build cannot compare them.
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
            // The arm above has ruled out a newer reply schema. So even if a newer version of the command has replied,
            // the reply can be read as this release's version.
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

/// Fails if this build would drop a value of the run's input, or of a command that an open step has yet to run.
pub(crate) fn check_commands(catalog: &Catalog, history: &RunHistory) -> Result<(), String> {
    let check = |command: &StoredCommand| {
        catalog.check_whole(command).map_err(|fault| fault.message().to_owned())
    };
    check(&history.began.input)?;
    for step in &history.steps {
        if step.is_open()
            && !step.is_input_accepted
            && let Some(command) = step.plan.kept_command()
        {
            check(&command)?;
        }
    }
    Ok(())
}

/// Fails if the open `step` has an input that was too large to keep, and this build lacks one of its fields. Call it if
/// the function asks for another input than the recorded one.
pub(crate) fn check_large_input(catalog: &Catalog, step: &RecordedStep) -> Result<(), String> {
    let plan = &step.plan;
    if plan.shape.is_empty() || !step.is_open() || step.is_input_accepted {
        return Ok(());
    }
    let schemas = catalog.get(&plan.operation)?.schemas;
    schemas.check_shape(plan.schema, &plan.shape).map_err(|fault| fault.message().to_owned())
}

/// Fails if this build would drop a value of the result that `saga.run` has recorded for `step`.
///
/// The catalog does not know the Rust type of such a result. It comes from `request`, which has claimed the step.
pub(crate) fn check_call(step: &RecordedStep, request: &StepRequest) -> Result<(), String> {
    let (Some(unread), Some(result)) = (request.unread, step.result()) else { return Ok(()) };
    let StepResult::Reply(reply) = result.to_result(&step.plan.target) else { return Ok(()) };
    let Some(field) = unread(&reply) else { return Ok(()) };
    Err(format!(
        "the recorded result of step `{}` has a value in `{field}`, which this release would drop; keep that field, or \
         an alias of it, until such sagas have ended",
        step.plan.label()
    ))
}
