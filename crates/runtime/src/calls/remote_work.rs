//! Makes one attempt at a job, a step or a compensation whose handler is in another application.
//!
//! All attempts at a work item have the same idempotency key, so the callee runs the item once. An item that is given
//! up is *withdrawn*: the callee records under that key that the item must never run, even if a request arrives late.
//! Only an answer that the callee has recorded ends an item.

use std::time::Duration;

use catga_calls::header;
use catga_journal::failpoints::Failpoint;
use catga_vocabulary::saga::StepResult;
use catga_vocabulary::{Context, Fault, FaultCode, Position};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use prost::Message;

use super::answer::{CallAnswer, Said};
use super::receipt::Receipt;
use super::{Calls, ImportRecord, Link, Repeat, request};
use crate::base::attempt_failure::{AttemptFailure, FailureKind};
use crate::base::work_error::WorkError;
use crate::command::jobs::{CauseOfWork, GotEvents};
use crate::command::stored::StoredCommand;

/// How long an attempt waits for its answer. It waits longer if the callee has a longer deadline.
const ATTEMPT_TIME: Duration = Duration::from_secs(10);

/// An attempt waits this long beyond the callee's deadline, so that the fault for a handler that timed out still
/// arrives.
const FAULT_TIME: Duration = Duration::from_secs(1);

/// How long an attempt waits while the callee is down. This is short, so that such work items do not occupy all
/// workers.
const PROBE_TIME: Duration = Duration::from_millis(250);

/// A work item is postponed by a tenth of its age, within these bounds. The wait grows since each postponement costs an
/// effect.
const WAIT_MIN: Duration = Duration::from_secs(5);
const WAIT_MAX: Duration = Duration::from_mins(10);

/// The shortest pause before a work item asks again whether the callee's saga has ended.
const POLL_PAUSE_MIN: Duration = Duration::from_secs(1);

/// Ties a work item to its callee. This is recorded before the first attempt, and the item never runs elsewhere
/// afterwards.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct RemoteWork {
    #[prost(string, tag = "1")]
    pub(crate) application: String,
    /// The name of the command. The idempotency key is valid only together with this name.
    #[prost(string, tag = "2")]
    pub(crate) command: String,
    /// A wall-clock timestamp in ms, taken before the first attempt.
    #[prost(uint64, tag = "3")]
    pub(crate) since_ms: u64,
    /// How many idempotency keys the work item has used up. It gets a new key if it is sent again after a rejection or
    /// a withdrawal.
    #[prost(uint32, tag = "4")]
    pub(crate) round: u32,
    /// True if the work item is a step, and its saga may go on without waiting for the step's withdrawal.
    #[prost(bool, tag = "5")]
    pub(crate) is_detached: bool,
}

/// What the callee reports about a work item. An attempt with any other outcome fails with a [`AttemptFailure`].
#[derive(Clone, Debug)]
pub(crate) enum WorkAnswer {
    /// The callee has run the work item, and has recorded its result at the position `at`.
    Recorded {
        result: StepResult,
        /// True if the handler takes no `Tx`, and so may have changed something whatever the result is.
        is_external: bool,
        at: Position,
        /// If the work item has begun a saga at the callee, the offset of that saga's first effect.
        saga_begun: Option<u64>,
        got: GotEvents,
    },
    /// The work item will never run. If it had begun a saga at the callee, this lists the events which that saga
    /// received.
    Withdrawn(GotEvents),
    /// The work item has begun a saga at the callee, which has not ended yet. The item asks again after `wait`.
    Running { state: Fault, wait: Duration },
    /// The work item is so old that the callee may have forgotten its key, and so cannot say whether it has run.
    Expired,
}

/// The request of a work item.
pub(crate) struct WorkCall {
    pub(crate) work: RemoteWork,
    /// Identifies the work item within its journal, even after a restore. The idempotency key is derived from it.
    pub(crate) origin: String,
    /// Names the job or the step, for the history of the callee. An attempt adds the position of this journal.
    pub(crate) receipt: Receipt,
    /// The command to run. A withdrawal uses only its schema version, not its payload.
    pub(crate) command: StoredCommand,
    pub(crate) context: Context,
    pub(crate) cause: Option<CauseOfWork>,
    pub(crate) is_withdrawal: bool,
    /// True if the work item waits for the end of a saga that its command begins at the callee. Otherwise the item is
    /// done once that saga has begun, and the callee answers `saga-running`.
    pub(crate) waits_for_saga: bool,
    pub(crate) saga_key: Option<String>,
    /// The work item's own time limit for this attempt: a job's `attempt_timeout`, or what is left of a step's
    /// `within`.
    pub(crate) time_limit: Option<Duration>,
    /// True for a job that has expired. The callee then withdraws it, unless it has run or has begun a saga.
    pub(crate) has_expired: bool,
}

/// Shortens the pause `wait` before a work item's next attempt, so that the attempt can still get its answer before the
/// item times out. `left` is the time until that timeout.
pub(crate) fn pause_before_timeout(wait: Duration, left: Duration) -> Duration {
    wait.min(left.saturating_sub(ATTEMPT_TIME).max(POLL_PAUSE_MIN))
}

impl RemoteWork {
    /// True if this release does not import the work item's callee, and that callee has never answered, so the item
    /// cannot have reached it. This happens when the move of a module is undone before the new application has
    /// answered.
    pub(crate) async fn is_void(&self, calls: &Calls) -> Result<bool, Fault> {
        let journal = calls.journal();
        Ok(calls.links.get(&self.application).is_err()
            && ImportRecord::has_never_answered(journal, &self.application).await?)
    }
}

impl WorkCall {
    /// Makes one attempt. An error is never marked as permanent, since the work item may have run at the callee.
    pub(crate) async fn attempt(self, calls: &Calls) -> Result<WorkAnswer, AttemptFailure> {
        if self.work.is_void(calls).await.map_err(AttemptFailure::transient)? {
            return Ok(WorkAnswer::Withdrawn(GotEvents::default()));
        }
        let link =
            calls.links.get(&self.work.application).map_err(AttemptFailure::transient_because)?;
        let age_ms = calls.node.host.wall_ms().saturating_sub(self.work.since_ms);
        let wait = (Duration::from_millis(age_ms) / 10).min(WAIT_MAX);
        let waits_for_saga = self.waits_for_saga;
        let texts = &calls.node.error_texts;
        let watch = texts.watch();
        let answer = Box::pin(self.send(link, calls)).await.unwrap_or_else(CallAnswer::from);
        if is_refusal(&answer) {
            link.gate.note_refusal(calls.node.host.now());
        } else {
            link.gate.note_taken();
        }

        let is_unrecorded_final = Failpoint::UnrecordedRejectionEndsJob.is_active();
        let (result, at) = match (answer.said, answer.recorded_at) {
            (Said::Withdrawn, _) => return Ok(WorkAnswer::Withdrawn(answer.got)),
            (Said::Reply(reply), Some(at)) => (StepResult::Reply(reply), at),
            (Said::Rejection(error), Some(at)) => (StepResult::Rejection(error), at),
            (Said::Rejection(error), None) if is_unrecorded_final => {
                (StepResult::Rejection(error), Position::default())
            }
            (Said::Fault(fault), Some(_))
                if waits_for_saga && fault.code() == FaultCode::SagaRunning =>
            {
                return Ok(WorkAnswer::Running { state: fault, wait: wait.max(POLL_PAUSE_MIN) });
            }
            (Said::Fault(fault), Some(at)) => {
                (StepResult::Fault(texts.clean_fault(watch, fault)), at)
            }
            (Said::Fault(fault), None) if fault.code() == FaultCode::Expired => {
                return Ok(WorkAnswer::Expired);
            }
            (Said::Fault(fault), None) => {
                let fault =
                    if fault.is_retryable() { fault } else { texts.clean_fault(watch, fault) };
                return Err(unrecorded_error(link, &fault, wait, answer.postponed));
            }
            _ => {
                let error = format!("`{}` has rejected the command for now", link.application);
                return Err(AttemptFailure::transient_because(error));
            }
        };
        Ok(WorkAnswer::Recorded {
            result,
            is_external: answer.is_external,
            got: answer.got,
            at,
            saga_begun: answer.saga_begun,
        })
    }

    /// Builds the request of the work item, and sends it.
    async fn send(self, link: &Link, calls: &Calls) -> Result<CallAnswer, Fault> {
        let Self { work, origin, command, context, cause, is_withdrawal, waits_for_saga, .. } =
            self;
        let (_, record) = ImportRecord::bound(link, calls).await?;
        if record.begins_after == 0 {
            link.wait_for_first_read(&calls.node, ATTEMPT_TIME).await?;
        }

        let round = if Failpoint::JobKeyOfAttempt.is_active() {
            calls.node.host.random() as u32
        } else {
            work.round
        };
        let key = request::key_of(&[&record.secret, origin.as_bytes(), &round.to_le_bytes()]);
        let mut request = request::new(&work.command, command.schema, command.payload, &context);
        request.headers.set(header::KEY, key);
        request.headers.set(header::JOB_SINCE, work.since_ms);
        self.receipt.set_header(calls.journal(), &mut request.headers);
        if context.occurrence_ms > 0 {
            request.headers.set(header::OCCURRENCE, context.occurrence_ms);
        }
        if context.failed_attempts > 0 {
            request.headers.set(header::FAILED_ATTEMPTS, context.failed_attempts);
        }
        let incarnation = record.incarnation.unwrap_or_default();
        request.headers.set(header::INCARNATION, format_args!("{incarnation:x}"));
        if let Some(cause) = cause {
            request::set_cause(&mut request, &cause.to_remote(calls.journal()).await?);
        }
        if let Some(key) = &self.saga_key {
            request.headers.set(header::SAGA_KEY, utf8_percent_encode(key, NON_ALPHANUMERIC));
        }
        if is_withdrawal {
            request.headers.set(header::WITHDRAW, true);
        }
        if self.has_expired {
            request.headers.set(header::EXPIRED, true);
        }
        let mut deadline = link.deadline();
        if let Some(limit) = self.time_limit {
            request.headers.set(header::TIME_LIMIT, limit.as_millis().min(u64::MAX.into()));
            // The limit of a job is also the deadline of a handler with a `Tx`, which gives no response before it ends.
            if !waits_for_saga {
                deadline = deadline.max(limit);
            }
        }

        // A link allows only a limited number of open calls. So if too many work items already wait for the callee's
        // sagas, send a *brief* request. The callee answers it as soon as the saga has begun, and the item asks again
        // later.
        let waiting = waits_for_saga.then(|| link.waiting.try_acquire());
        match &waiting {
            None => request.headers.set(header::NO_WAIT, true),
            Some(Err(_)) => request.headers.set(header::BRIEF, true),
            Some(Ok(_)) => {}
        }
        let time = if link.is_down() {
            PROBE_TIME
        } else {
            ATTEMPT_TIME.max(deadline.min(request::DEADLINE_MAX) + FAULT_TIME)
        };
        Ok(link.call(calls, request, Repeat::Command, time).await)
    }
}

/// True if the callee has turned an attempt away for a reason that holds for all work items, such as a restore.
fn is_refusal(answer: &CallAnswer) -> bool {
    let has_run_handler = answer.recorded_at.is_some() || answer.postponed.is_some();
    let code = answer.fault().map(Fault::code);
    !has_run_handler
        && matches!(code, Some(FaultCode::DependencyUnavailable | FaultCode::PositionUnknown))
}

/// Turns a fault that the callee has not recorded into the error of the attempt.
///
/// While the callee is down, overloaded or has been restored, the work item is postponed by at least `wait` and uses up
/// none of its attempts. The same holds if the callee has `postponed` the item, for example because one of its circuit
/// breakers is open.
fn unrecorded_error(
    link: &Link,
    fault: &Fault,
    wait: Duration,
    postponed: Option<Duration>,
) -> AttemptFailure {
    let mut error = WorkError::from(fault.clone());
    let kind = match fault.code() {
        _ if postponed > Some(Duration::ZERO) => {
            FailureKind::Postponed(wait.max(postponed.unwrap_or_default()))
        }
        // `postponed` is set, though to zero, so the handler has run and returned this fault. The callee itself is up.
        FaultCode::DependencyUnavailable if postponed.is_some() => FailureKind::Transient,
        FaultCode::DependencyUnavailable | FaultCode::DeadlineInDoubt | FaultCode::Overloaded => {
            FailureKind::Postponed(wait.max(WAIT_MIN))
        }
        // The callee's journal has another incarnation now. Wake the task that watches the import, so it checks why.
        FaultCode::PositionUnknown => {
            link.changed.notify_one();
            FailureKind::Postponed(wait.max(WAIT_MIN))
        }
        FaultCode::DeadlineBeforeStart => {
            error.text = format!(
                "{error}; if its handler needs longer, raise `limits.deadline` of `{}`",
                link.application
            );
            FailureKind::Transient
        }
        _ => FailureKind::Transient,
    };
    if matches!(kind, FailureKind::Postponed(_)) {
        link.gate.postponed.inc();
    }
    AttemptFailure::new(kind, error)
}
