//! Runs the command of a due job. How the job is then removed depends on the kind of the command's handler:
//!
//! | handler | what runs | the job is removed |
//! |---|---|---|
//! | takes a `Tx` | the handler | by the handler's own effect, so the handler takes effect exactly once |
//! | takes no `Tx` | the handler | by a later effect, so the handler may run again after a crash |
//! | is a saga | nothing yet | by the effect that begins the saga |
//! | is in another application | a call to that application | by a later effect |

use std::time::Duration;

use bytes::Bytes;
use catga_engine::IdempotencyKey;
use catga_vocabulary::saga::StepResult;
use catga_vocabulary::{Failure, Fault, FaultCode};
use parking_lot::Mutex;

use super::due_job::DueJob;
use super::ending::{End, Ended, WANTED_AGE_MAX};
use crate::base::attempt_failure::{AttemptFailure, FailureKind, OwnError};
use crate::base::error_texts::ErrorWatch;
use crate::command::catalog::{Handler, PlainAttempt};
use crate::command::commit::{JoinedWork, Writes};
use crate::command::jobs::CurrentWork;
use crate::command::stored::{StoredCommand, StoredContext};
use crate::jobs::saga_start::begin_by_send;
use crate::jobs::{follow_up, remote};

/// The error if a job has no saga key, and a saga with the job's id as its key exists already.
const SAGA_EXISTS: &str = "an earlier send has begun its saga, as when an inbox runs a message again after \
                           `remembered`; discard this send if it is a duplicate, or retry it to begin another saga";

/// The error if a job has a saga key, but its command is not a saga.
const NO_SAGA: &str = "it has a key, and its command is no saga of this application; retry this send to run it \
                       without the key, or discard it";

/// The result of a handler that has answered a job.
pub(super) struct Handled {
    pub(super) ended: Ended,
    /// The writes that remove the job and must still be committed; `None` if they were committed with the handler's
    /// own effect.
    pub(super) uncommitted: Option<Writes>,
    /// The [ending](super::ending), which must be committed with `uncommitted`.
    pub(super) ending: Writes,
    /// The idempotency key of the saga that `uncommitted` begins, if its effect must have that key.
    pub(super) saga_key: Option<IdempotencyKey>,
}

impl DueJob<'_> {
    /// Runs the command of the job once.
    pub(super) async fn call_handler(&self) -> Result<Handled, AttemptFailure> {
        let Self { scheduler, context, removal, .. } = self;
        let record = &self.job.record;
        let commands = &scheduler.commands;
        let command = &record.command;
        // `upgrade-pending` counts as an outage of the node, so the job waits without becoming a dead letter.
        if !record.is_written_here(commands) {
            scheduler.catalog.check_whole(command).map_err(AttemptFailure::transient)?;
        }
        // If this build cannot decode the command, the error is transient, since another release may be able to decode
        // it.
        let (entry, payload) = scheduler
            .catalog
            .entry_and_payload(command)
            .map_err(AttemptFailure::transient_because)?;
        if record.key.is_some() && !matches!(entry.handler, Handler::Saga(_)) {
            return Err(
                AttemptFailure::permanent_because(NO_SAGA.to_owned()).with_own(OwnError::NoSaga)
            );
        }
        if record.or_else.is_some() && record.remote.is_none() {
            follow_up::check_allowed(&scheduler.catalog, &command.name).map_err(follows_saga)?;
        }

        let watch = scheduler.node.error_texts.watch();
        let mut writes;
        let mut saga_key = None;
        // `None` is a reply that cannot be encoded. The handler has done its work, so the job must not run again.
        let answer = match (&record.remote, &entry.handler) {
            (Some(remote), _) => {
                let command =
                    StoredCommand { schema: entry.schemas.version, payload, ..command.clone() };
                let calls = &self.jobs.calls;
                writes = removal.clone();
                let attempt = remote::attempt(
                    calls,
                    self.name,
                    record,
                    remote,
                    command,
                    context,
                    &mut writes,
                );
                Some(Box::pin(attempt).await?)
            }
            (None, Handler::Imported(_)) => unreachable!("the job has recorded its callee"),
            (None, Handler::Durable) => return self.call_with_tx(&payload, watch).await,
            (None, Handler::Plain(run)) => {
                let applied = commands.node.journal.applied().get();
                let work =
                    CurrentWork::of_handler(&*commands.node.journal, record.cause_of_handler());
                let attempt = run(payload, context.clone(), applied, work).await;
                writes = removal.clone();
                match attempt {
                    PlainAttempt::Ended(result) => Some(result?),
                    PlainAttempt::UnreadableReply(_) => None,
                }
            }
            (None, Handler::Saga(_)) => {
                writes = removal.clone();
                let begin = begin_by_send(commands, record, &entry.schemas, &payload);
                match Box::pin(begin).await.map_err(error_of_saga_start)? {
                    Some(start) => {
                        writes.append(start.writes);
                        saga_key = start.key;
                    }
                    None => self.accept_existing_saga()?,
                }
                Some(StepResult::Reply(Bytes::new()))
            }
        };

        if let Some(StepResult::Fault(fault)) = answer {
            return Err(AttemptFailure::new(FailureKind::Permanent, fault.into()));
        }
        let records_failure = matches!(answer, Some(StepResult::Rejection(_)))
            && self.records_failure(Duration::ZERO).await.map_err(AttemptFailure::transient)?;
        let (ending, ended) = self.ending(End::by_answer(answer.as_ref(), watch), records_failure);
        Ok(Handled { ended, uncommitted: Some(writes), ending, saga_key })
    }

    /// Runs a handler that takes a `Tx`. Its own effect removes the job, and has the [ending](super::ending).
    async fn call_with_tx(
        &self,
        payload: &Bytes,
        watch: ErrorWatch,
    ) -> Result<Handled, AttemptFailure> {
        let record = &self.job.record;
        let records_failure =
            self.records_failure(WANTED_AGE_MAX).await.map_err(AttemptFailure::transient)?;
        // After a conflict the handler runs again, and only its last answer counts.
        let last_ended = Mutex::new(Ended::default());
        let writes_for = |answer: StepResult| {
            let (ending, ended) =
                self.ending(End::by_answer(Some(&answer), watch), records_failure);
            *last_ended.lock() = ended;
            let mut writes = self.removal.clone();
            writes.append(ending);
            Ok(writes)
        };

        let cause = record.cause_of_handler();
        let joined = JoinedWork { origin: &record.id, cause: Some(&cause), writes: &writes_for };
        let handler = &self.scheduler.joined_handlers[record.command.name.as_str()];
        match handler.try_joined(payload, &self.context, &joined, None).await {
            Ok(_) => {
                let ended = std::mem::take(&mut *last_ended.lock());
                Ok(Handled { ended, uncommitted: None, ending: Writes::default(), saga_key: None })
            }
            Err(Failure::Fault(fault)) if fault.is_permanent() => {
                Err(AttemptFailure::new(FailureKind::Permanent, fault.into()))
            }
            Err(error) => Err(AttemptFailure::transient(error)),
        }
    }

    /// Handles a job whose saga exists already. Returns `Ok` if the job counts as done, and a permanent error if an
    /// operator must look at it.
    fn accept_existing_saga(&self) -> Result<(), AttemptFailure> {
        let record = &self.job.record;
        if record.key.is_some() {
            self.report_joined();
            return Ok(());
        }

        // Accept a schedule's job, which is recognized by its empty context. If the clock is set far back, a schedule
        // makes a job for the same time again, and that job has the same id.
        if record.context == StoredContext::default() {
            return Ok(());
        }
        Err(AttemptFailure::permanent_because(SAGA_EXISTS.to_owned())
            .with_own(OwnError::SagaExists))
    }

    /// Reports that the job begins no saga, since a saga with its key exists already.
    ///
    /// Usually that is intended, because a request was repeated. But if the program reuses a key, for example because a
    /// sequence of order numbers was reset, this report is the only trace of a new order that never runs.
    fn report_joined(&self) {
        self.jobs.metrics.joined_sagas.inc();
        let record = &self.job.record;
        tracing::info!(
            command = record.command.name.as_str(),
            key = record.key.as_deref(),
            correlation_id = self.context.correlation.as_deref(),
            "a send has joined the earlier saga of its key, and begins no other"
        );
    }
}

/// The error if a job has a follow-up, and a later release has made its command a saga.
#[cold]
fn follows_saga(mut why: String) -> AttemptFailure {
    why.push_str("; retry this send to begin the saga without its `or_else`, or discard it");
    AttemptFailure::permanent_because(why).with_own(OwnError::FollowsSaga)
}

/// Decides whether a `fault` from beginning the job's saga is permanent or transient.
fn error_of_saga_start(fault: Fault) -> AttemptFailure {
    if fault.is_permanent() || fault.code() == FaultCode::WrongState {
        return AttemptFailure::new(FailureKind::Permanent, fault.into());
    }
    AttemptFailure::transient(fault)
}
