//! Passes a send to the application that has its handler, called the *callee*.
//!
//! Before its first attempt, the send is *bound* to the callee: its record gets a [`RemoteJob`]. All attempts then go
//! to that callee, with the send's id as their idempotency key. So the command does not run twice even if a later
//! release would route it elsewhere.

use catga_core::saga::StepResult;
use catga_core::{Context, Fault, FaultCode};

use super::SendRecord;
use crate::calls::{Calls, JobAnswer, JobCall, RemoteJob};
use crate::command::catalog::AttemptResult;
use crate::command::sends::CauseOfJob;
use crate::command::stored::StoredCommand;

/// Binds `send` to its callee, if another application runs its command.
///
/// An existing binding is removed only if this release no longer imports commands from that callee, and the callee has
/// never received the send. That happens when the move of a module is undone.
///
/// Returns true if `send` was changed. The change must be recorded before an attempt.
pub(super) async fn rebind(calls: &Calls, send: &mut SendRecord) -> Result<bool, Fault> {
    if let Some(job) = &send.job {
        let is_void = Box::pin(job.is_void(calls)).await?;
        if is_void {
            send.job = None;
        }
        return Ok(is_void);
    }

    let catalog = &calls.catalog;
    let command = send.command.name.clone();
    // Do not bind a send with a saga key unless this program has the saga itself. Such a key can be passed only to
    // another shard of this program, and not to a different application.
    if send.key.is_some() && !catalog.is_saga(&command) {
        return Ok(false);
    }
    // Do not bind a sharded command that this release cannot decode, since the payload decides which shard runs it.
    if catalog.is_sharded(&command) && catalog.entry_and_payload(&send.command).is_err() {
        return Ok(false);
    }

    let Some(application) = catalog.callee_of(&send.command) else { return Ok(false) };
    let since_ms = calls.node.host.wall_ms();
    send.job = Some(Box::new(RemoteJob { application, command, since_ms, ..RemoteJob::default() }));
    Ok(true)
}

/// Calls the callee of `job` once, with the send's `command` in the current schema.
///
/// If the command is a saga, the send is done once that saga has begun, just as within one application.
pub(super) async fn attempt(
    calls: &Calls,
    send: &SendRecord,
    job: &RemoteJob,
    command: StoredCommand,
    context: &Context,
) -> AttemptResult {
    let origin = send.id.clone();
    let context = context.clone();
    let cause = send.cause_of_handler();
    let sent_ms = send.sent_ms.unwrap_or(job.since_ms);
    // A *series* is several sends of one command that one transaction makes for different times. Each of them that was
    // not due at once begins a new *round*: its saga might miss the events from before that round (see
    // `SendRecord::series`). The round begins when the send became due and was bound, not when its transaction was
    // recorded.
    let is_later_in_series = send.series.is_some() && send.cause.is_none();
    let cause = CauseOfJob {
        cause,
        began_ms: sent_ms,
        recorded_ms: if is_later_in_series { job.since_ms } else { sent_ms },
        recorded_at: if is_later_in_series { None } else { send.sent_at },
        ..CauseOfJob::default()
    };
    let call = JobCall {
        cause: Some(cause),
        job: job.clone(),
        origin,
        command,
        context,
        is_withdrawal: false,
        waits_for_saga: false,
        saga_key: send.key.clone(),
    };
    let answer = call.attempt(calls).await?;
    Ok(result_of_send(answer, job))
}

/// What the callee's `answer` means for the send. A fault makes the send a dead letter.
fn result_of_send(answer: JobAnswer, job: &RemoteJob) -> StepResult {
    let fault = match answer {
        // In this arm and the next, the command is a saga that has begun. The send is then done, even if the saga has
        // failed or was cancelled.
        JobAnswer::Running { .. } => return StepResult::Reply(Default::default()),
        JobAnswer::Recorded { result: StepResult::Fault(fault), .. }
            if matches!(
                fault.code(),
                FaultCode::SagaRunning | FaultCode::SagaFailed | FaultCode::SagaCancelled
            ) =>
        {
            return StepResult::Reply(Default::default());
        }
        JobAnswer::Recorded { result, .. } => return result,
        JobAnswer::Withdrawn(_) => Fault::new(FaultCode::WrongState, "the send was withdrawn"),
        JobAnswer::Expired => Fault::new(
            FaultCode::Expired,
            format!(
                "the send has had no answer from `{}` for a week; check there whether it has run, and then discard it",
                job.application
            ),
        ),
    };
    StepResult::Fault(fault)
}
