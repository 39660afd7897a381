//! Passes a send to the application that has its handler, called the *callee*.
//!
//! Before its first attempt, the send is *bound* to the callee: its record gets a [`RemoteJob`]. All attempts then go
//! to that callee, with the send's id as their idempotency key. So the command does not run twice even if a later
//! release would route it elsewhere.
//!
//! While the callee is down, a send is neither bound nor attempted: it waits in the scheduler's
//! [waiting room](crate::scheduler::waiting_room).

use std::time::Duration;

use catga_vocabulary::saga::StepResult;
use catga_vocabulary::{
    Context, Fault, FaultCode, FaultReason, ReceiptRecord, StreamName, payload_hash,
};

use super::SendRecord;
use super::policy::has_passed;
use super::stored::StoredSend;
use crate::base::job_error::{JobError, JobErrorKind, OwnError};
use crate::calls::receipt::{Direction, Receipt};
use crate::calls::{Calls, JobAnswer, JobCall, RemoteJob};
use crate::command::catalog::AttemptResult;
use crate::command::commit::Writes;
use crate::command::jobs::CauseOfJob;
use crate::command::stored::StoredCommand;
use crate::scheduler::gate::{Callee, Need};
use crate::scheduler::runner::Runner;
use crate::scheduler::waiting_room::Wait;
use crate::scheduler::workers::Mailbox;

/// Parks the due `send` and returns true, if its callee is away or has no free slot. Otherwise the worker may go on,
/// and is in a slot of the callee if it is about to call one.
pub(super) fn waits_for_callee(
    calls: &Calls,
    runner: &Runner,
    mailbox: &Mailbox,
    send: &StoredSend,
    pointers: &[StreamName],
) -> bool {
    let record = &send.record;
    let Some(callee) = callee_of(calls, record) else { return false };
    let command = &record.command.name;
    // A send that is not bound yet makes no call now, and so needs no slot of the callee.
    let has_slot = || match (&record.job, record.limit) {
        (None, _) => true,
        // After an outage, the line returns a key's backlog to the limiter. If those sends had to join that line again,
        // they would circle between the two while the callee is idle.
        (Some(_), Some(_)) => runner.try_move_ahead(&callee.gate, command, mailbox),
        (Some(_), None) => runner.try_move_to(&callee.gate, command, mailbox),
    };
    if (!runner.is_away(&callee) && has_slot()) || !runner.can_park() {
        return false;
    }

    park(mailbox, send, pointers, callee);
    true
}

/// Parks those of the due `pointers` that belong to `send`, until it can call `callee`.
pub(super) fn park(mailbox: &Mailbox, send: &StoredSend, pointers: &[StreamName], callee: Callee) {
    let record = &send.record;
    mailbox.park(Wait {
        command: record.command.name.clone(),
        pointers: pointers.iter().filter(|pointer| send.has_pointer(pointer)).cloned().collect(),
        callees: vec![callee],
        is_urgent: record.policy().is_urgent,
        at_most: None,
        limit: record.limit,
    });
}

/// The other application that `send` may have to wait for.
fn callee_of(calls: &Calls, send: &SendRecord) -> Option<Callee> {
    if calls.links.0.is_empty() {
        return None;
    }
    let has_own_retry = send.policy().retry().is_some();
    match &send.job {
        Some(job) if has_own_retry => calls.links.callee(&job.application, Need::Nothing),
        Some(job) => calls.links.callee(&job.application, Need::Readiness),
        None if has_own_retry => None,
        None => calls.links.callee(&calls.catalog.callee_of(&send.command)?, Need::Response),
    }
}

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
/// If the command is a saga, the send is done once that saga has begun, just as within one application. But a send with
/// a follow-up or a schedule waits for the saga's end. If the send has expired and the callee withdraws it, the error
/// is [`OwnError::Expired`].
///
/// If the send `name` has had an effect at the callee, its receipt is added to the writes of its `removal`.
pub(super) async fn attempt(
    calls: &Calls,
    name: &str,
    send: &SendRecord,
    job: &RemoteJob,
    command: StoredCommand,
    context: &Context,
    removal: &mut Writes,
) -> AttemptResult {
    let has_expired = has_passed(&calls.commands, send.expiry_at_callee()).await;
    let call = JobCall { has_expired, ..call_of(name, send, job, command, context) };
    let mut receipt = call.receipt.clone();
    let answer = call.attempt(calls).await?;
    if let JobAnswer::Recorded { result, is_external, at, saga_begun, .. } = &answer
        && (*is_external || saga_begun.is_some() || matches!(result, StepResult::Reply(_)))
    {
        receipt.incarnation = at.incarnation;
        receipt.offset = saga_begun.unwrap_or(at.offset.0);
        let ReceiptRecord { key, value } = receipt.record(Direction::To, &job.application);
        removal.put(key, value);
    }
    if has_expired && is_withdrawn(&answer) {
        let error = JobError::permanent_because("the send has expired".to_owned());
        return Err(error.with_own(OwnError::Expired));
    }
    let waits_for_saga = send.or_else.is_some() || send.schedule.is_some();
    match answer {
        JobAnswer::Recorded { result: StepResult::Fault(fault), .. } if waits_for_saga => {
            wait_for_saga(calls, job, fault)
        }
        answer => Ok(result_of_send(answer, job)),
    }
}

/// What the callee's `fault` means for a send with a follow-up or a schedule. The sender cannot know whether a command
/// of another application is a saga. The send asks again until the saga has ended.
fn wait_for_saga(calls: &Calls, job: &RemoteJob, fault: Fault) -> AttemptResult {
    if fault.code() != FaultCode::SagaRunning {
        return Ok(StepResult::Fault(fault));
    }
    // The wait grows with the age of the send, since each postponement costs an effect.
    let age = Duration::from_millis(calls.node.host.wall_ms().saturating_sub(job.since_ms));
    let wait = (age / 10).clamp(Duration::from_secs(1), Duration::from_mins(10));
    let fault = fault.with_reason(FaultReason::CalleeAtWork);
    Err(JobError::new(JobErrorKind::Postponed(wait), fault.into()))
}

/// What the callee says when a send is given up.
pub(super) enum Withdrawal {
    /// The send has not succeeded, and the callee makes no further attempt.
    Confirmed,
    /// The callee has an answer, which the next attempt gets.
    TooLate,
    /// The callee has not said whether the send has run.
    Unanswered,
}

/// Asks the callee never to run the send `name`.
pub(super) async fn withdraw(
    calls: &Calls,
    name: &str,
    send: &SendRecord,
    context: &Context,
) -> Withdrawal {
    let Some(job) = send.job.as_deref() else { return Withdrawal::Confirmed };
    // The callee treats it like a send that has expired: unlike a step's withdrawal, that cancels no saga.
    let call = call_of(name, send, job, send.command.clone(), context);
    let call = JobCall { has_expired: true, ..call };
    match call.attempt(calls).await {
        Ok(answer) if is_withdrawn(&answer) => Withdrawal::Confirmed,
        Ok(JobAnswer::Expired) | Err(_) => Withdrawal::Unanswered,
        Ok(_) => Withdrawal::TooLate,
    }
}

/// The request for the send `name`.
fn call_of(
    name: &str,
    send: &SendRecord,
    job: &RemoteJob,
    command: StoredCommand,
    context: &Context,
) -> JobCall {
    let origin = send.id.clone();
    let context = context.clone();
    let cause = send.cause_of_handler();
    let sent_ms = send.sent_ms.unwrap_or(job.since_ms);
    // A *series* is several sends of one command that one transaction makes for different times. Each of them that was
    // not due at once begins a new *round*: its saga might miss the events from before that round (see
    // `SendRecord::series`). The round begins when the send became due and was bound, not when its transaction was
    // recorded. So does that of a schedule's occurrence.
    let is_later_in_series =
        send.schedule.is_some() || (send.series.is_some() && send.cause.is_none());
    let cause = CauseOfJob {
        cause,
        began_ms: sent_ms,
        recorded_ms: if is_later_in_series { job.since_ms } else { sent_ms },
        recorded_at: if is_later_in_series { None } else { send.sent_at },
        ..CauseOfJob::default()
    };
    let receipt = Receipt {
        name: name.to_owned(),
        command: job.command.clone(),
        origin: payload_hash(origin.as_bytes()),
        ..Receipt::default()
    };
    JobCall {
        receipt,
        cause: Some(cause),
        job: job.clone(),
        origin,
        command,
        context,
        is_withdrawal: false,
        waits_for_saga: false,
        saga_key: send.key.clone(),
        time_limit: send.policy().attempt_timeout(),
        has_expired: false,
    }
}

/// True if the callee has recorded that it makes no further attempt. It answers `step-timed-out` if a handler without a
/// `Tx` has made attempts before.
fn is_withdrawn(answer: &JobAnswer) -> bool {
    match answer {
        JobAnswer::Withdrawn(_) => true,
        JobAnswer::Recorded { result: StepResult::Fault(fault), .. } => {
            fault.code() == FaultCode::StepTimedOut
        }
        _ => false,
    }
}

/// What the callee's `answer` means for the send. A fault is its last failure.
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
