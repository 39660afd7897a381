//! Passes a job to the application that has its handler, called the *callee*.
//!
//! Before its first attempt, the job is *bound* to the callee: its record gets a [`RemoteWork`]. All attempts then go
//! to that callee, with the job's id as their idempotency key. So the command does not run twice even if a later
//! release would route it elsewhere.
//!
//! While the callee is down, a job is neither bound nor attempted: it waits in the scheduler's
//! [waiting room](crate::scheduler::waiting_room).

use std::time::Duration;

use catga_vocabulary::saga::StepResult;
use catga_vocabulary::{
    Context, Fault, FaultCode, FaultReason, ReceiptRecord, StreamName, payload_hash,
};

use super::JobRecord;
use super::policy::has_passed;
use super::stored::StoredJob;
use crate::base::attempt_failure::{AttemptFailure, FailureKind, OwnError};
use crate::calls::receipt::{Direction, Receipt};
use crate::calls::{Calls, RemoteWork, WorkAnswer, WorkCall};
use crate::command::catalog::AttemptResult;
use crate::command::commit::Writes;
use crate::command::jobs::CauseOfWork;
use crate::command::stored::StoredCommand;
use crate::scheduler::gate::{Callee, Need};
use crate::scheduler::runner::Runner;
use crate::scheduler::waiting_room::Wait;
use crate::scheduler::workers::Mailbox;

/// Parks the due `job` and returns true, if its callee is away or has no free slot. Otherwise the worker may go on,
/// and is in a slot of the callee if it is about to call one.
pub(super) fn waits_for_callee(
    calls: &Calls,
    runner: &Runner,
    mailbox: &Mailbox,
    job: &StoredJob,
    pointers: &[StreamName],
) -> bool {
    let record = &job.record;
    let Some(callee) = callee_of(calls, record) else { return false };
    let command = &record.command.name;
    // A job that is not bound yet makes no call now, and so needs no slot of the callee.
    let has_slot = || match (&record.remote, record.limit) {
        (None, _) => true,
        // After an outage, the line returns a key's backlog to the limiter. If those jobs had to join that line again,
        // they would circle between the two while the callee is idle.
        (Some(_), Some(_)) => runner.try_move_ahead(&callee.gate, command, mailbox),
        (Some(_), None) => runner.try_move_to(&callee.gate, command, mailbox),
    };
    if (!runner.is_away(&callee) && has_slot()) || !runner.can_park() {
        return false;
    }

    park(mailbox, job, pointers, callee);
    true
}

/// Parks those of the due `pointers` that belong to `job`, until it can call `callee`.
pub(super) fn park(mailbox: &Mailbox, job: &StoredJob, pointers: &[StreamName], callee: Callee) {
    let record = &job.record;
    mailbox.park(Wait {
        command: record.command.name.clone(),
        pointers: pointers.iter().filter(|pointer| job.has_pointer(pointer)).cloned().collect(),
        callees: vec![callee],
        is_urgent: record.policy().is_urgent,
        at_most: None,
        limit: record.limit,
    });
}

/// The other application that `job` may have to wait for.
fn callee_of(calls: &Calls, job: &JobRecord) -> Option<Callee> {
    if calls.links.0.is_empty() {
        return None;
    }
    let has_own_retry = job.policy().retry().is_some();
    match &job.remote {
        Some(remote) if has_own_retry => calls.links.callee(&remote.application, Need::Nothing),
        Some(remote) => calls.links.callee(&remote.application, Need::Readiness),
        None if has_own_retry => None,
        None => calls.links.callee(&calls.catalog.callee_of(&job.command)?, Need::Response),
    }
}

/// Binds `job` to its callee, if another application runs its command.
///
/// An existing binding is removed only if this release no longer imports commands from that callee, and the callee has
/// never received the job. That happens when the move of a module is undone.
///
/// Returns true if `job` was changed. The change must be recorded before an attempt.
pub(super) async fn rebind(calls: &Calls, job: &mut JobRecord) -> Result<bool, Fault> {
    if let Some(remote) = &job.remote {
        let is_void = Box::pin(remote.is_void(calls)).await?;
        if is_void {
            job.remote = None;
        }
        return Ok(is_void);
    }

    let catalog = &calls.catalog;
    let command = job.command.name.clone();
    // Do not bind a job with a saga key unless this program has the saga itself. Such a key can be passed only to
    // another shard of this program, and not to a different application.
    if job.key.is_some() && !catalog.is_saga(&command) {
        return Ok(false);
    }
    // Do not bind a sharded command that this release cannot decode, since the payload decides which shard runs it.
    if catalog.is_sharded(&command) && catalog.entry_and_payload(&job.command).is_err() {
        return Ok(false);
    }

    let Some(application) = catalog.callee_of(&job.command) else { return Ok(false) };
    let since_ms = calls.node.host.wall_ms();
    job.remote =
        Some(Box::new(RemoteWork { application, command, since_ms, ..RemoteWork::default() }));
    Ok(true)
}

/// Calls the callee of `remote` once, with the job's `command` in the current schema.
///
/// If the command is a saga, the job is done once that saga has begun, just as within one application. But a job with
/// a follow-up or a schedule waits for the saga's end. If the job has expired and the callee withdraws it, the error
/// is [`OwnError::Expired`].
///
/// If the job `name` has had an effect at the callee, its receipt is added to the writes of its `removal`.
pub(super) async fn attempt(
    calls: &Calls,
    name: &str,
    job: &JobRecord,
    remote: &RemoteWork,
    command: StoredCommand,
    context: &Context,
    removal: &mut Writes,
) -> AttemptResult {
    let has_expired = has_passed(&calls.commands, job.expiry_at_callee()).await;
    let call = WorkCall { has_expired, ..call_of(name, job, remote, command, context) };
    let mut receipt = call.receipt.clone();
    let answer = call.attempt(calls).await?;
    if let WorkAnswer::Recorded { result, is_external, at, saga_begun, .. } = &answer
        && (*is_external || saga_begun.is_some() || matches!(result, StepResult::Reply(_)))
    {
        receipt.incarnation = at.incarnation;
        receipt.offset = saga_begun.unwrap_or(at.offset.0);
        let ReceiptRecord { key, value } = receipt.record(Direction::To, &remote.application);
        removal.put(key, value);
    }
    if has_expired && is_withdrawn(&answer) {
        let error = AttemptFailure::permanent_because("the job has expired".to_owned());
        return Err(error.with_own(OwnError::Expired));
    }
    let waits_for_saga = job.or_else.is_some() || job.schedule.is_some();
    match answer {
        WorkAnswer::Recorded { result: StepResult::Fault(fault), .. } if waits_for_saga => {
            wait_for_saga(calls, remote, fault)
        }
        answer => Ok(result_of_job(answer, remote)),
    }
}

/// What the callee's `fault` means for a job with a follow-up or a schedule. The sender cannot know whether a command
/// of another application is a saga. The job asks again until the saga has ended.
fn wait_for_saga(calls: &Calls, remote: &RemoteWork, fault: Fault) -> AttemptResult {
    if fault.code() != FaultCode::SagaRunning {
        return Ok(StepResult::Fault(fault));
    }
    // The wait grows with the age of the job, since each postponement costs an effect.
    let age = Duration::from_millis(calls.node.host.wall_ms().saturating_sub(remote.since_ms));
    let wait = (age / 10).clamp(Duration::from_secs(1), Duration::from_mins(10));
    let fault = fault.with_reason(FaultReason::CalleeAtWork);
    Err(AttemptFailure::new(FailureKind::Postponed(wait), fault.into()))
}

/// What the callee says when a job is given up.
pub(super) enum Withdrawal {
    /// The job has not succeeded, and the callee makes no further attempt.
    Confirmed,
    /// The callee has an answer, which the next attempt gets.
    TooLate,
    /// The callee has not said whether the job has run.
    Unanswered,
}

/// Asks the callee never to run the job `name`.
pub(super) async fn withdraw(
    calls: &Calls,
    name: &str,
    job: &JobRecord,
    context: &Context,
) -> Withdrawal {
    let Some(remote) = job.remote.as_deref() else { return Withdrawal::Confirmed };
    // The callee treats it like a job that has expired: unlike a step's withdrawal, that cancels no saga.
    let call = call_of(name, job, remote, job.command.clone(), context);
    let call = WorkCall { has_expired: true, ..call };
    match call.attempt(calls).await {
        Ok(answer) if is_withdrawn(&answer) => Withdrawal::Confirmed,
        Ok(WorkAnswer::Expired) | Err(_) => Withdrawal::Unanswered,
        Ok(_) => Withdrawal::TooLate,
    }
}

/// The request for the job `name`.
fn call_of(
    name: &str,
    job: &JobRecord,
    remote: &RemoteWork,
    command: StoredCommand,
    context: &Context,
) -> WorkCall {
    let origin = job.id.clone();
    let context = context.clone();
    let cause = job.cause_of_handler();
    let sent_ms = job.sent_ms.unwrap_or(remote.since_ms);
    // A *series* is several jobs of one command that one transaction makes for different times. Each of them that was
    // not due at once begins a new *round*: its saga might miss the events from before that round (see
    // `JobRecord::series`). The round begins when the job became due and was bound, not when its transaction was
    // recorded. So does that of a schedule's occurrence.
    let is_later_in_series =
        job.schedule.is_some() || (job.series.is_some() && job.cause.is_none());
    let cause = CauseOfWork {
        cause,
        began_ms: sent_ms,
        recorded_ms: if is_later_in_series { remote.since_ms } else { sent_ms },
        recorded_at: if is_later_in_series { None } else { job.sent_at },
        ..CauseOfWork::default()
    };
    let receipt = Receipt {
        name: name.to_owned(),
        command: remote.command.clone(),
        origin: payload_hash(origin.as_bytes()),
        ..Receipt::default()
    };
    WorkCall {
        receipt,
        cause: Some(cause),
        work: remote.clone(),
        origin,
        command,
        context,
        is_withdrawal: false,
        waits_for_saga: false,
        saga_key: job.key.clone(),
        time_limit: job.policy().attempt_timeout(),
        has_expired: false,
    }
}

/// True if the callee has recorded that it makes no further attempt. It answers `step-timed-out` if a handler without a
/// `Tx` has made attempts before.
fn is_withdrawn(answer: &WorkAnswer) -> bool {
    match answer {
        WorkAnswer::Withdrawn(_) => true,
        WorkAnswer::Recorded { result: StepResult::Fault(fault), .. } => {
            fault.code() == FaultCode::StepTimedOut
        }
        _ => false,
    }
}

/// What the callee's `answer` means for the job. A fault is its last failure.
fn result_of_job(answer: WorkAnswer, remote: &RemoteWork) -> StepResult {
    let fault = match answer {
        // In this arm and the next, the command is a saga that has begun. The job is then done, even if the saga has
        // failed or was cancelled.
        WorkAnswer::Running { .. } => return StepResult::Reply(Default::default()),
        WorkAnswer::Recorded { result: StepResult::Fault(fault), .. }
            if matches!(
                fault.code(),
                FaultCode::SagaRunning | FaultCode::SagaFailed | FaultCode::SagaCancelled
            ) =>
        {
            return StepResult::Reply(Default::default());
        }
        WorkAnswer::Recorded { result, .. } => return result,
        WorkAnswer::Withdrawn(_) => Fault::new(FaultCode::WrongState, "the job was withdrawn"),
        WorkAnswer::Expired => Fault::new(
            FaultCode::Expired,
            format!(
                "the job has had no answer from `{}` for a week; check there whether it has run, and then discard it",
                remote.application
            ),
        ),
    };
    StepResult::Fault(fault)
}
