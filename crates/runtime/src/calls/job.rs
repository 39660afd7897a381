//! One attempt at a send, a step or a compensation that another application runs, or at its withdrawal.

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

/// The least time of one attempt.
const ATTEMPT_TIME: Duration = Duration::from_secs(10);

/// By how much an attempt outlasts the callee's deadline, so that it gets the fault of a handler that is too slow.
const FAULT_TIME: Duration = Duration::from_secs(1);

/// The same while the callee is down, so that waiting jobs take no workers.
const PROBE_TIME: Duration = Duration::from_millis(250);

/// The bounds of a postponement, which costs an effect. Within them it is a tenth of the job's age.
const WAIT_MIN: Duration = Duration::from_secs(5);
const WAIT_MAX: Duration = Duration::from_mins(10);

/// The shortest pause between two questions about a saga.
const POLL_PAUSE_MIN: Duration = Duration::from_secs(1);

/// Binds a job to its callee. It is recorded before the first attempt, and the job never runs elsewhere afterwards.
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
    /// The number of its former keys, which were all rejected or withdrawn.
    #[prost(uint32, tag = "4")]
    pub(crate) round: u32,
    /// True if its saga does not wait for its withdrawal.
    #[prost(bool, tag = "5")]
    pub(crate) is_detached: bool,
}

/// What the callee knows of a job. Anything else is a [`JobError`].
#[derive(Clone, Debug)]
pub(crate) enum JobAnswer {
    Recorded {
        result: StepResult,
        /// True if its handler takes no `Tx`, so that it may have had an effect whatever the result is.
        is_external: bool,
        at: Position,
        got: GotEvents,
    },
    /// With the events that its saga has got before that.
    Withdrawn(GotEvents),
    /// Its saga has begun and not ended. The job asks again after `wait`.
    Running { state: Fault, wait: Duration },
    /// The callee may have forgotten the key.
    Expired,
}

/// The request of a job.
pub(crate) struct JobCall {
    pub(crate) job: RemoteJob,
    /// Identifies the job within its journal, also after a restore.
    pub(crate) origin: String,
    /// For a withdrawal, only its version counts.
    pub(crate) command: StoredCommand,
    pub(crate) context: Context,
    pub(crate) cause: Option<CauseOfJob>,
    pub(crate) is_withdrawal: bool,
    /// False if a saga that has begun is an answer. That is the fault `saga-running`.
    pub(crate) waits_for_saga: bool,
    pub(crate) saga_key: Option<String>,
}

/// The pause of a job with a time limit, of which `left` remains. The last attempts get an answer that is in time.
pub(crate) fn pause_before_timeout(wait: Duration, left: Duration) -> Duration {
    wait.min(left.saturating_sub(ATTEMPT_TIME).max(POLL_PAUSE_MIN))
}

impl RemoteJob {
    /// True if this release lacks the import, and no release has sent the job, as when the move of a module is undone.
    pub(crate) async fn is_void(&self, calls: &Calls) -> Result<bool, Fault> {
        let journal = calls.journal();
        Ok(calls.links.get(&self.application).is_err()
            && ImportRecord::has_never_answered(journal, &self.application).await?)
    }
}

impl JobCall {
    /// Makes one attempt. It never fails permanently.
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
                return Err(setback(link, &fault, (wait, answer.postponed)));
            }
            _ => {
                let error = format!("`{}` has rejected the command for now", link.application);
                return Err(JobError::transient_because(error));
            }
        };
        Ok(JobAnswer::Recorded { result, is_external: answer.is_external, got: answer.got, at })
    }

    async fn send(self, link: &Link, calls: &Calls) -> Result<CallAnswer, Fault> {
        let Self { job, origin, command, context, cause, is_withdrawal, waits_for_saga, .. } = self;
        let (_, record) = ImportRecord::bound(link, calls).await?;
        if record.begins_after == 0 {
            link.wait_for_first_read(&calls.node, ATTEMPT_TIME).await?;
        }
        let round = match Failpoint::JobKeyOfAttempt.is_active() {
            true => calls.node.host.random() as u32,
            false => job.round,
        };
        let key = request::key_of(&[&record.secret, origin.as_bytes(), &round.to_le_bytes()]);
        let mut request = request::new((&job.command, command.schema), command.payload, &context);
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
        let waiting = waits_for_saga.then(|| link.waiting.try_acquire());
        match &waiting {
            None => request.headers.set(header::NO_WAIT, true),
            Some(Err(_)) => request.headers.set(header::BRIEF, true),
            Some(Ok(_)) => {}
        }
        let time = match link.is_down() {
            true => PROBE_TIME,
            false => ATTEMPT_TIME.max(link.deadline().min(request::DEADLINE_MAX) + FAULT_TIME),
        };
        Ok(link.call(calls, request, Repeat::Command, time).await)
    }
}

/// An attempt does not count while the callee is down or restored, or if a guard there has `postponed` it.
fn setback(
    link: &Link,
    fault: &Fault,
    (wait, postponed): (Duration, Option<Duration>),
) -> JobError {
    let mut error = WorkError::from(fault.clone());
    let kind = match fault.code() {
        _ if postponed > Some(Duration::ZERO) => {
            JobErrorKind::Postponed(wait.max(postponed.unwrap_or_default()))
        }
        FaultCode::DependencyUnavailable if postponed.is_some() => JobErrorKind::Transient,
        FaultCode::DependencyUnavailable | FaultCode::DeadlineInDoubt | FaultCode::Overloaded => {
            JobErrorKind::Postponed(wait.max(WAIT_MIN))
        }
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
