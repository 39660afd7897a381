//! Makes one attempt at a due job, and records the result in the journal.
//!
//! | the attempt | the effect |
//! |---|---|
//! | gets a reply or a rejection, or begins a saga | [ends](super::ending) the job |
//! | [fails](super::failure) | makes the job due later, or ends it |
//!
//! Each of these effects has the condition that the job's record is unchanged. So the result of an attempt never
//! overwrites a job that has replaced this one meanwhile.
//!
//! # The handler
//!
//! How a job that has succeeded is removed depends on the kind of the command's handler:
//!
//! | handler | what runs | the job is removed |
//! |---|---|---|
//! | takes a `Tx` | the handler | by the handler's own effect, so the handler takes effect exactly once |
//! | takes no `Tx` | the handler | by a later effect, so the handler may run again after a crash |
//! | is a saga | nothing yet | by the effect that begins the saga |
//! | is in another application | a call to that application | by a later effect |

use std::pin::pin;
use std::time::Duration;

use bytes::Bytes;
use catga_engine::IdempotencyKey;
use catga_vocabulary::saga::StepResult;
use catga_vocabulary::{Context, Failure, Fault, FaultCode, Offset};
use parking_lot::Mutex;

use super::ending::{End, Ended, Fate, WANTED_AGE_MAX};
use super::report::{AttemptReport, streak_subjects};
use crate::base::attempt_failure::{AttemptFailure, FailureKind, OwnError};
use crate::base::error_texts::ErrorWatch;
use crate::base::retry_hints::text::TIMED_OUT;
use crate::base::supervisor::{Interrupted, Work};
use crate::base::work_error::WorkError;
use crate::command::catalog::{Handler, PlainAttempt};
use crate::command::commit::{JoinedWork, Writes, changed_meanwhile};
use crate::command::jobs::CurrentWork;
use crate::command::stored::{StoredCommand, StoredContext};
use crate::jobs::progress::ProgressWatch;
use crate::jobs::saga_start::begin_by_job;
use crate::jobs::schedules::Occurrence;
use crate::jobs::stored::StoredJob;
use crate::jobs::{JobRuntime, follow_up, recurring, remote};
use crate::scheduler::time::Now;
use crate::scheduler::{NO_TIME_LIMIT, Scheduler};

/// The error if a job has no saga key, and a saga with the job's id as its key exists already.
const SAGA_EXISTS: &str = "an earlier job has begun its saga, as when an inbox runs a message again after \
                           `remembered`; discard this job if it is a duplicate, or retry it to begin another saga";

/// The error if a job has a saga key, but its command is not a saga.
const NO_SAGA: &str = "it has a key, and its command is no saga of this application; retry this job to run it \
                       without the key, or discard it";

/// A job that this node is about to attempt.
pub(super) struct DueJob<'a> {
    pub(super) jobs: &'a JobRuntime,
    pub(super) scheduler: &'a Scheduler,
    /// The supervisor's handle for all jobs of this command.
    pub(super) work: &'a Work,
    pub(super) name: &'a str,
    pub(super) job: StoredJob,
    /// The context in which the handler runs.
    pub(super) context: Context,
    /// The writes that remove the job at its end, on condition that its record is unchanged. For a schedule, they
    /// also write the next occurrence.
    pub(super) removal: Writes,
}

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
    /// Makes one attempt, and records its success or its failure.
    ///
    /// A failed attempt is no error of this function. It fails only if the journal cannot be read or written.
    pub(super) async fn run(mut self) -> Result<(), Fault> {
        let scheduler = self.scheduler;
        let commands = &scheduler.commands;
        let may_be_remote = self.job.record.remote.is_some() || !self.jobs.calls.links.0.is_empty();
        if may_be_remote && remote::rebind(&self.jobs.calls, &mut self.job.record).await? {
            // `rebind` has changed which application runs the job, and that must be recorded before any attempt. The
            // rewritten job is due at once, so the scheduler runs it again right away.
            let writes = self.job.rewrite(commands, Some(Now::of(commands).ready()));
            return commands.committer.commit_writes(writes, &self.context).await.map(drop);
        }

        // Find out whether a schedule has made this job. Do that before the attempt: a schedule remembers only its
        // latest job, and may make the next as soon as this one has ended.
        let occurrence =
            Occurrence::find(self.jobs, &self.job.record.command.name, self.name).await?;
        let texts = &scheduler.node.error_texts;
        let watch = texts.watch();
        let ended = match self.attempt().await {
            Ok(ended) => ended,
            Err(error) if error.own == Some(OwnError::Expired) => {
                return Box::pin(self.drop_expired()).await;
            }
            Err(error) => {
                let error = error.cleaned(texts, watch);
                return Box::pin(self.record_failure(&error, occurrence)).await;
            }
        };

        self.count_end(ended.fate);
        AttemptReport::new(self.jobs, self.name, &self.job.record, &self.context).answered(&ended);
        // Only a saga reports a failure to its schedule. An earlier release may have left such a report for any command.
        if let Some(occurrence) = occurrence
            && !scheduler.catalog.is_saga(&self.job.record.command.name)
        {
            let is_success = true;
            Box::pin(occurrence.answered(is_success)).await;
        }
        Ok(())
    }

    /// Corrects the leader's estimate of the number of jobs, once the end of this one is committed.
    pub(super) fn count_end(&self, fate: Fate) {
        let estimate = &self.scheduler.commands.sends;
        match (self.job.record.schedule.is_some(), fate == Fate::DeadLetter) {
            (false, false) => estimate.add(-1),
            (true, true) => estimate.add(1),
            _ => {}
        }
    }

    /// Runs the command under the supervisor, and ends the job if the handler answers.
    async fn attempt(&self) -> Result<Ended, AttemptFailure> {
        let scheduler = self.scheduler;
        let record = &self.job.record;
        let time_limit = if scheduler.catalog.is_plain(&record.command.name) {
            record.policy().attempt_timeout().unwrap_or(scheduler.node.limits.attempt_timeout)
        } else {
            // The deadline of the command bounds a handler with a `Tx`.
            NO_TIME_LIMIT
        };
        // The supervisor counts crashes per `item`. An operator's retry rewrites the job's record, so including the
        // record's offset restarts the count.
        let item = (record.id.as_str(), self.job.offset.0);
        let mut progress = ProgressWatch::new(&self.jobs.scheduler, self.name, &self.job);
        let attempted = {
            let handler = pin!(self.call_handler());
            let handler = pin!(progress.scope(handler));
            if record.remote.is_some() {
                // Bypass the supervisor: a handler in another application cannot crash this process.
                Ok(handler.await)
            } else {
                self.work.attempt(item, time_limit, handler).await
            }
        };
        // The outer error is an interruption, such as a timeout. The inner one comes from the handler.
        let Handled { ended, uncommitted, ending, saga_key } =
            attempted.map_err(|why| self.interruption_error(why))??;

        // The handler has answered, so reset the supervisor's counts of failures in a row. Do that before the commit,
        // which fails if the job was replaced meanwhile.
        for subject in streak_subjects(&record.command.name, Some(self.name)) {
            scheduler.node.supervisor.streaks.end(subject);
        }
        if let Some(writes) = uncommitted {
            // Only the commit is retried, so that a full disk does not make the handler run again.
            let commit =
                || Box::pin(self.commit_success(writes.clone(), &ending, saga_key.as_ref()));
            let committed = scheduler.retrying(self.work, commit).await.flatten();
            committed.ok_or_else(|| AttemptFailure::transient(changed_meanwhile()))?;
        }
        Ok(ended)
    }

    /// The error of an attempt that has not returned. A timeout names the job's own option, if that is the limit.
    #[cold]
    fn interruption_error(&self, why: Interrupted) -> AttemptFailure {
        match why {
            Interrupted::TimedOut(limit)
                if self.job.record.policy().attempt_timeout().is_some() =>
            {
                let text = format!("{TIMED_OUT} {limit:?} (the job's `attempt_timeout`)");
                AttemptFailure::transient(WorkError { text, ..why.into() })
                    .with_own(OwnError::TimedOut)
            }
            why => why.into(),
        }
    }

    /// Commits the `writes` that remove the job, together with its `ending`. Returns `None` after a conflict that
    /// cannot be resolved.
    async fn commit_success(
        &self,
        writes: Writes,
        ending: &Writes,
        saga_key: Option<&IdempotencyKey>,
    ) -> Result<Option<()>, Fault> {
        let commands = &self.scheduler.commands;
        let attempted = &self.job.record;
        if self.commit(writes, ending, saga_key).await?.is_some() {
            return Ok(Some(()));
        }

        // The commit had a conflict. If the job has a saga key, another job or a call may just have begun the saga
        // with that key. Call the handler again: it now finds that saga, and returns writes that only remove the job.
        if attempted.key.is_some()
            && let Ok(Handled { uncommitted: Some(writes), saga_key, .. }) =
                Box::pin(self.call_handler()).await
        {
            return Ok(self.commit(writes, ending, saga_key.as_ref()).await?.map(drop));
        }

        // The conflict may also come from an operator's retry that rewrote the record just as the attempt began, or
        // from a change of its schedule. A handler without a `Tx` has done its work in spite of the conflict. In that
        // case, remove the rewritten record, or the handler would run a second time.
        let is_plain = self.scheduler.catalog.is_plain(&attempted.command.name);
        let current = Box::pin(StoredJob::read(&*commands.node.journal, self.name)).await?;
        let Some(mut current) = current else { return Ok(None) };
        let is_same_job = current.record.id == attempted.id
            && (current.record.sent_at == attempted.sent_at || attempted.schedule.is_some());
        let has_run_here = is_plain && current.record.remote.is_none();
        if !is_same_job || !has_run_here {
            return Ok(None);
        }
        let mut removal = current.removal();
        recurring::write_next(commands, self.name, &current.record, &mut removal)?;
        Ok(self.commit(removal, ending, None).await?.map(drop))
    }

    fn commit(
        &self,
        mut writes: Writes,
        ending: &Writes,
        saga_key: Option<&IdempotencyKey>,
    ) -> impl Future<Output = Result<Option<Offset>, Fault>> {
        writes.append(ending.clone());
        self.scheduler.commands.committer.commit_writes_with(writes, &self.context, saga_key)
    }

    /// Runs the command of the job once.
    async fn call_handler(&self) -> Result<Handled, AttemptFailure> {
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
            let error = AttemptFailure::permanent_because(NO_SAGA.to_owned());
            return Err(error.with_own(OwnError::NoSaga));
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
                let name = self.name;
                writes = removal.clone();
                let attempt =
                    remote::attempt(calls, name, record, remote, command, context, &mut writes);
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
                let begin = begin_by_job(commands, record, &entry.schemas, &payload);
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
            "a job has joined the earlier saga of its key, and begins no other"
        );
    }
}

/// The error if a job has a follow-up, and a later release has made its command a saga.
#[cold]
fn follows_saga(mut why: String) -> AttemptFailure {
    why.push_str("; retry this job to begin the saga without its `or_else`, or discard it");
    AttemptFailure::permanent_because(why).with_own(OwnError::FollowsSaga)
}

/// Decides whether a `fault` from beginning the job's saga is permanent or transient.
fn error_of_saga_start(fault: Fault) -> AttemptFailure {
    if fault.is_permanent() || fault.code() == FaultCode::WrongState {
        return AttemptFailure::new(FailureKind::Permanent, fault.into());
    }
    AttemptFailure::transient(fault)
}
