//! A send that another application runs.

use catga_core::saga::StepResult;
use catga_core::{Context, Fault, FaultCode};

use super::SendRecord;
use crate::calls::{Calls, JobAnswer, JobCall, RemoteJob};
use crate::command::catalog::AttemptResult;
use crate::command::sends::CauseOfJob;
use crate::command::stored::StoredCommand;

/// Binds `send` to the application that has its command, or frees it from a callee that never got it. Returns true if that
/// has changed it, which must be recorded before an attempt.
pub(super) async fn rebind(calls: &Calls, send: &mut SendRecord) -> Result<bool, Fault> {
    if let Some(job) = &send.job {
        let is_void = Box::pin(job.is_void(calls)).await?;
        return Ok(send.job.take_if(|_| is_void).is_some());
    }
    let catalog = &calls.catalog;
    let command = send.command.name.clone();
    // Only a shard takes the key of a saga. And only a release that can decode the command knows its shard.
    if (send.key.is_some() && !catalog.is_saga(&command))
        || (catalog.is_sharded(&command) && catalog.entry_of(&send.command).is_err())
    {
        return Ok(false);
    }
    let Some(application) = catalog.callee_of(&send.command) else { return Ok(false) };
    let since_ms = calls.node.host.wall_ms();
    send.job = Some(Box::new(RemoteJob { application, command, since_ms, ..RemoteJob::default() }));
    Ok(true)
}

/// Makes one attempt. As within one application, a send is done once its saga has begun.
pub(super) async fn attempt(
    calls: &Calls,
    (send, job): (&SendRecord, &RemoteJob),
    command: StoredCommand,
    context: &Context,
) -> AttemptResult {
    let origin = send.id.clone();
    let context = context.clone();
    let cause = send.cause_of_handler();
    let sent_ms = send.sent_ms.unwrap_or(job.since_ms);
    // The later sends of a series begin their rounds when they are due.
    let is_later = send.series.is_some() && send.cause.is_none();
    let call = JobCall {
        cause: Some(CauseOfJob {
            cause,
            began_ms: sent_ms,
            recorded_ms: if is_later { job.since_ms } else { sent_ms },
            recorded_at: send.sent_at.filter(|_| !is_later),
            ..CauseOfJob::default()
        }),
        job: job.clone(),
        origin,
        command,
        context,
        is_withdrawal: false,
        waits_for_saga: false,
        saga_key: send.key.clone(),
    };
    let fault = match call.attempt(calls).await? {
        JobAnswer::Recorded { result: StepResult::Fault(fault), .. }
            if matches!(
                fault.code(),
                FaultCode::SagaRunning | FaultCode::SagaFailed | FaultCode::SagaCancelled
            ) =>
        {
            return Ok(StepResult::Reply(Default::default()));
        }
        JobAnswer::Recorded { result, .. } => return Ok(result),
        JobAnswer::Running { .. } => return Ok(StepResult::Reply(Default::default())),
        JobAnswer::Withdrawn(_) => Fault::new(FaultCode::WrongState, "the send was withdrawn"),
        JobAnswer::Expired => Fault::new(
            FaultCode::Expired,
            format!(
                "the send has had no answer from `{}` for a week; check there whether it has run, and then discard it",
                job.application
            ),
        ),
    };
    Ok(StepResult::Fault(fault))
}
