//! Makes one attempt at a send, a step or a compensation whose handler is in another application.
//!
//! All attempts of a job have the same key, so the callee runs the job once. A job that is given up is withdrawn under
//! that key, so that a late request cannot run it any more. Only an answer that the callee has recorded ends a job.

use std::time::Duration;

use catga_calls::header;
use catga_core::saga::StepResult;
use catga_core::{Context, Fault, FaultCode, Position};
use catga_journal::failpoints::Failpoint;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use prost::Message;

use super::answer::{CallAnswer, Said};
use super::{Calls, ImportRecord, Link, Repeat, request};
use crate::base::job_error::{JobError, JobErrorKind};
use crate::base::work_error::WorkError;
use crate::command::sends::{CauseOfJob, GotEvents};
use crate::command::stored::StoredCommand;

/// The least time that one attempt waits for its answer.
const ATTEMPT_TIME: Duration = Duration::from_secs(10);

/// An attempt waits this much longer than the callee's deadline, so that it gets the fault of a handler that is too slow.
const FAULT_TIME: Duration = Duration::from_secs(1);

/// The time of one attempt while the callee is down. It is short, so that such jobs do not occupy all workers.
const PROBE_TIME: Duration = Duration::from_millis(250);

/// A job is postponed by a tenth of its age, within these bounds. Each postponement costs an effect.
const WAIT_MIN: Duration = Duration::from_secs(5);
const WAIT_MAX: Duration = Duration::from_mins(10);

/// The shortest pause before a job asks again whether the callee's saga has ended.
const POLL_PAUSE_MIN: Duration = Duration::from_secs(1);

/// Binds a job to its callee. This is recorded before the first attempt, and the job never runs elsewhere afterwards.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct RemoteJob {
    #[prost(string, tag = "1")]
    pub(crate) application: String,
    /// The name of the command, which scopes the key.
    #[prost(string, tag = "2")]
    pub(crate) command: String,
    /// The wall time before the first attempt.
    #[prost(uint64, tag = "3")]
    pub(crate) since_ms: u64,
    /// How many keys the job has used up. It gets a new key after the callee has rejected or withdrawn the last one.
    #[prost(uint32, tag = "4")]
    pub(crate) round: u32,
    /// True if the saga of this step goes on without waiting until the step is withdrawn.
    #[prost(bool, tag = "5")]
    pub(crate) is_detached: bool,
}

/// What the callee knows of a job. Anything else is a [`JobError`].
#[derive(Clone, Debug)]
pub(crate) enum JobAnswer {
    /// The callee has run the job, and has recorded its result at the position `at`.
    Recorded {
        result: StepResult,
        /// True if the handler takes no `Tx`, and so may have changed something whatever the result is.
        is_external: bool,
        at: Position,
        got: GotEvents,
    },
    /// The job will never run. If it had begun a saga at the callee, these are the events that this saga has got.
    Withdrawn(GotEvents),
    /// The job has begun a saga at the callee, which has not ended yet. The job asks again after `wait`.
    Running { state: Fault, wait: Duration },
    /// The job is so old that the callee may have forgotten its key, and so cannot say whether it has run.
    Expired,
}

/// The request of a job.
pub(crate) struct JobCall {
    pub(crate) job: RemoteJob,
    /// Identifies the job within its journal, also after a restore.
    pub(crate) origin: String,
    /// A withdrawal uses only the version of the command.
    pub(crate) command: StoredCommand,
    pub(crate) context: Context,
    pub(crate) cause: Option<CauseOfJob>,
    pub(crate) is_withdrawal: bool,
    /// False if the job is done once the callee has begun its saga. The callee then answers `saga-running`.
    pub(crate) waits_for_saga: bool,
    pub(crate) saga_key: Option<String>,
}

/// Shortens the `wait` of a job whose time limit ends in `left`, so that its last attempt can still get an answer.
pub(crate) fn pause_before_timeout(wait: Duration, left: Duration) -> Duration {
    wait.min(left.saturating_sub(ATTEMPT_TIME).max(POLL_PAUSE_MIN))
}

impl RemoteJob {
    /// True if the job can never have reached its callee, and this release has no import of that callee. That happens
    /// when the move of a module is undone before the new application has answered.
    pub(crate) async fn is_void(&self, calls: &Calls) -> Result<bool, Fault> {
        let journal = calls.journal();
        Ok(calls.links.get(&self.application).is_err()
            && ImportRecord::has_never_answered(journal, &self.application).await?)
    }
}

impl JobCall {
    /// Makes one attempt. Its error is never permanent, since the job may have run.
    pub(crate) async fn attempt(self, calls: &Calls) -> Result<JobAnswer, JobError> {
        if self.job.is_void(calls).await.map_err(JobError::transient)? {
            return Ok(JobAnswer::Withdrawn(GotEvents::default()));
        }
        let link = calls.links.get(&self.job.application).map_err(JobError::transient_because)?;
        let age_ms = calls.node.host.wall_ms().saturating_sub(self.job.since_ms);
        let wait = (Duration::from_millis(age_ms) / 10).min(WAIT_MAX);
        let waits_for_saga = self.waits_for_saga;
        let texts = &calls.node.error_texts;
        let watch = texts.watch();
        let answer = self.send(link, calls).await.unwrap_or_else(CallAnswer::from);

        let is_unrecorded_final = Failpoint::UnrecordedRejectionEndsJob.is_active();
        let (result, at) = match (answer.said, answer.recorded_at) {
            (Said::Withdrawn, _) => return Ok(JobAnswer::Withdrawn(answer.got)),
            (Said::Reply(reply), Some(at)) => (StepResult::Reply(reply), at),
            (Said::Rejection(error), Some(at)) => (StepResult::Rejection(error), at),
            (Said::Rejection(error), None) if is_unrecorded_final => {
                (StepResult::Rejection(error), Position::default())
            }
            (Said::Fault(fault), Some(_))
                if waits_for_saga && fault.code() == FaultCode::SagaRunning =>
            {
                return Ok(JobAnswer::Running { state: fault, wait: wait.max(POLL_PAUSE_MIN) });
            }
            (Said::Fault(fault), Some(at)) => {
                (StepResult::Fault(texts.clean_fault(watch, fault)), at)
            }
            (Said::Fault(fault), None) if fault.code() == FaultCode::Expired => {
                return Ok(JobAnswer::Expired);
            }
            (Said::Fault(fault), None) => {
                let fault =
                    if fault.is_retryable() { fault } else { texts.clean_fault(watch, fault) };
                return Err(unrecorded_error(link, &fault, wait, answer.postponed));
            }
            _ => {
                let error = format!("`{}` has rejected the command for now", link.application);
                return Err(JobError::transient_because(error));
            }
        };
        Ok(JobAnswer::Recorded { result, is_external: answer.is_external, got: answer.got, at })
    }

    /// Builds the request of the job, and sends it.
    async fn send(self, link: &Link, calls: &Calls) -> Result<CallAnswer, Fault> {
        let Self { job, origin, command, context, cause, is_withdrawal, waits_for_saga, .. } = self;
        let (_, record) = ImportRecord::bound(link, calls).await?;
        if record.begins_after == 0 {
            link.wait_for_first_read(&calls.node, ATTEMPT_TIME).await?;
        }

        let round = if Failpoint::JobKeyOfAttempt.is_active() {
            calls.node.host.random() as u32
        } else {
            job.round
        };
        let key = request::key_of(&[&record.secret, origin.as_bytes(), &round.to_le_bytes()]);
        let mut request = request::new(&job.command, command.schema, command.payload, &context);
        request.headers.set(header::KEY, key);
        request.headers.set(header::JOB_SINCE, job.since_ms);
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

        // If many jobs wait for sagas already, this one asks only briefly, and leaves its permit to other calls.
        let waiting = waits_for_saga.then(|| link.waiting.try_acquire());
        match &waiting {
            None => request.headers.set(header::NO_WAIT, true),
            Some(Err(_)) => request.headers.set(header::BRIEF, true),
            Some(Ok(_)) => {}
        }
        let time = if link.is_down() {
            PROBE_TIME
        } else {
            ATTEMPT_TIME.max(link.deadline().min(request::DEADLINE_MAX) + FAULT_TIME)
        };
        Ok(link.call(calls, request, Repeat::Command, time).await)
    }
}

/// Turns a fault that the callee has not recorded into the error of the attempt.
///
/// The job is postponed by at least `wait`, and uses up no attempt, while the callee is down, overloaded or restored. The
/// same holds if the callee has `postponed` the job, as while a circuit breaker there is open.
fn unrecorded_error(
    link: &Link,
    fault: &Fault,
    wait: Duration,
    postponed: Option<Duration>,
) -> JobError {
    let mut error = WorkError::from(fault.clone());
    let kind = match fault.code() {
        _ if postponed > Some(Duration::ZERO) => {
            JobErrorKind::Postponed(wait.max(postponed.unwrap_or_default()))
        }
        // The callee is up, and its handler has returned this fault.
        FaultCode::DependencyUnavailable if postponed.is_some() => JobErrorKind::Transient,
        FaultCode::DependencyUnavailable | FaultCode::DeadlineInDoubt | FaultCode::Overloaded => {
            JobErrorKind::Postponed(wait.max(WAIT_MIN))
        }
        // The callee has another incarnation, which the watch of the import must look at.
        FaultCode::PositionUnknown => {
            link.changed.notify_one();
            JobErrorKind::Postponed(wait.max(WAIT_MIN))
        }
        FaultCode::DeadlineBeforeStart => {
            error.text = format!(
                "{error}; if its handler needs longer, raise `limits.deadline` of `{}`",
                link.application
            );
            JobErrorKind::Transient
        }
        _ => JobErrorKind::Transient,
    };
    if matches!(kind, JobErrorKind::Postponed(_)) {
        link.postponed.inc();
    }
    JobError::new(kind, error)
}
