//! Makes one attempt at a due send, and records the result in the journal.
//!
//! | the attempt | the effect |
//! |---|---|
//! | gets a reply or a rejection, or begins a saga | removes the send |
//! | is postponed | makes the send due later, and counts no failure |
//! | fails with a transient error within `limits.retry_period` | counts a failure, and makes the send due later |
//! | fails in any other way | makes the send a dead letter |
//!
//! Each of these effects has the condition that the send's record is unchanged. So the result of an attempt never
//! overwrites a send that has replaced this one meanwhile.

use std::pin::pin;

use catga_core::{Context, Fault, FaultCode};

use super::handler::Handled;
use super::report::{AttemptReport, streak_subjects};
use crate::Pausable;
use crate::base::job_error::{JobError, JobErrorKind, OwnError};
use crate::base::supervisor::Work;
use crate::command::catalog::Handler;
use crate::command::commit::{Writes, changed_meanwhile};
use crate::command::stored::derived_key;
use crate::scheduler::time::Now;
use crate::scheduler::{NO_TIME_LIMIT, Scheduler};
use crate::sends::schedules::Occurrence;
use crate::sends::stored::StoredSend;
use crate::sends::{SendRuntime, remote};

/// A send that this node is about to attempt.
pub(super) struct DueSend<'a> {
    pub(super) sends: &'a SendRuntime,
    pub(super) scheduler: &'a Scheduler,
    /// The supervisor's handle for all sends of this command.
    pub(super) work: &'a Work,
    pub(super) name: &'a str,
    pub(super) send: StoredSend,
    /// The context in which the handler runs.
    pub(super) context: Context,
    /// The writes that remove the send after a success, on condition that its record is unchanged.
    pub(super) removal: Writes,
}

impl DueSend<'_> {
    /// Makes one attempt, and records its success or its failure.
    ///
    /// A failed attempt is no error of this function. It fails only if the journal cannot be read or written.
    pub(super) async fn run(mut self) -> Result<(), Fault> {
        let scheduler = self.scheduler;
        let commands = &scheduler.commands;
        let may_be_remote = self.send.record.job.is_some() || !self.sends.calls.links.0.is_empty();
        if may_be_remote && remote::rebind(&self.sends.calls, &mut self.send.record).await? {
            // `rebind` has changed which application runs the send, and that must be recorded before any attempt. The
            // rewritten send is due at once, so the scheduler runs it again right away.
            let writes = self.send.rewrite(commands, Some(Now::of(commands).ready()));
            return commands.committer.commit_writes(writes, &self.context).await.map(drop);
        }

        // Find out whether a schedule has made this send. Do that before the attempt: a schedule remembers only its
        // latest send, and may make the next as soon as this one has ended.
        let occurrence =
            Occurrence::find(self.sends, &self.send.record.command.name, self.name).await?;
        let texts = &scheduler.node.error_texts;
        let watch = texts.watch();
        let given_name = (self.name != self.send.record.id).then_some(self.name);
        let attempted = self.attempt().await.map_err(|error| error.cleaned(texts, watch));
        if let Err(error) = &attempted {
            self.adapt_record_to(error);
        }

        let report = AttemptReport {
            sends: self.sends,
            name: self.name,
            given_name,
            command: self.send.record.command.name.clone(),
            context: &self.context,
        };
        let failures = &mut self.send.record.failures;
        let error = match attempted {
            Ok(rejection) => {
                commands.sends.add(-1);
                report.count_success(rejection.as_deref());
                // Report the result to the schedule, unless the command is a saga. A saga has only begun at this point,
                // and reports to the schedule when it ends.
                if let Some(occurrence) = occurrence
                    && !scheduler.catalog.is_saga(&report.command)
                {
                    let is_success = rejection.is_none();
                    Box::pin(occurrence.answered(is_success, "the log")).await;
                }
                if let Some(rejection) = rejection {
                    report.log_rejection(&rejection);
                }
                return Ok(());
            }
            Err(error @ JobError { kind: JobErrorKind::Postponed(wait), .. }) => {
                failures.postpone(&error, wait, commands);
                report.postponed(failures, wait);
                let writes = self.send.retry_later(commands);
                return commands.committer.commit_writes(writes, &self.context).await.map(drop);
            }
            Err(error) => error,
        };

        let is_in_retry_period = failures.add(&error, commands)
            || is_resumed_lately(scheduler, Pausable::Sends, &report.command)
            || occurrence.is_some_and(|occurrence| {
                is_resumed_lately(scheduler, Pausable::Schedule, occurrence.schedule())
            });
        let is_retried = is_in_retry_period && error.kind == JobErrorKind::Transient;
        let failures = failures.clone();
        let error = error.to_string();
        let writes = if is_retried {
            self.send.retry_later(commands)
        } else {
            // A send without a due time is a dead letter.
            self.send.rewrite(commands, None)
        };

        // A conflict means that the attempt has committed in spite of its error, or that the send was replaced or
        // removed. Either way, nothing is left to record.
        let is_recorded = commands.committer.commit_writes(writes, &self.context).await?.is_some();
        report.failed(&failures, &error, is_retried, is_recorded);
        Ok(())
    }

    /// Changes the record in memory after an attempt has failed with `error`, so that a retry by an operator does not
    /// fail for the same reason. It also notes whether the attempts have crashed the process.
    fn adapt_record_to(&mut self, error: &JobError) {
        let StoredSend { record, offset, .. } = &mut self.send;
        if error.own == Some(OwnError::NoSaga) {
            record.key = None;
        }

        // Give the send a new id if a retry under the old id would fail again. That is so if a saga already has this id
        // as its key, or if another application has recorded a final error under the id and would only repeat that
        // error. A call that has expired without an answer keeps its id: it may have run, and would run a second time
        // under a new id.
        let is_recorded_by_callee =
            record.job.is_some() && error.hints().code != Some(FaultCode::Expired);
        let is_id_used = error.own == Some(OwnError::SagaExists) || is_recorded_by_callee;
        if error.kind == JobErrorKind::Permanent && is_id_used {
            record.id = derived_key(&format!("{}/{offset}", record.id));
            record.job = None;
        }

        record.failures.is_by_crash = error.own == Some(OwnError::Crashed);
    }

    /// Runs the command under the supervisor, and removes the send. Returns the handler's rejection, if there is one.
    async fn attempt(&self) -> Result<Option<String>, JobError> {
        let scheduler = self.scheduler;
        let record = &self.send.record;
        let time_limit = match scheduler.catalog.handler(&record.command.name) {
            Some(Handler::Plain(_)) if record.job.is_none() => {
                scheduler.node.limits.attempt_timeout
            }
            // `limits.deadline` bounds a handler with a `Tx`.
            _ => NO_TIME_LIMIT,
        };
        // The supervisor counts crashes per `item`. An operator's retry rewrites the send's record, so including the
        // record's offset restarts the count.
        let item = (record.id.as_str(), self.send.offset.0);
        let attempted = {
            let handler = pin!(self.call_handler());
            if record.job.is_some() {
                // Bypass the supervisor: a handler in another application cannot crash this process.
                Ok(handler.await)
            } else {
                self.work.attempt(item, time_limit, handler).await
            }
        };
        // The outer error is an interruption, such as a timeout. The inner one comes from the handler.
        let Handled { rejection, uncommitted } = attempted??;

        // The handler has answered, so reset the supervisor's counts of failures in a row. Do that before the commit,
        // which fails if the send was replaced meanwhile.
        for subject in streak_subjects(&record.command.name, Some(self.name)) {
            scheduler.node.supervisor.streaks.end(subject);
        }
        if let Some(writes) = uncommitted {
            // Only the commit is retried, so that a full disk does not make the handler run again.
            let commit = || Box::pin(self.commit_success(writes.clone()));
            let committed = scheduler.retrying(self.work, commit).await.flatten();
            committed.ok_or_else(|| JobError::transient(changed_meanwhile()))?;
        }
        Ok(rejection)
    }

    /// Commits the `writes` that end the send. Returns `None` after a conflict that cannot be resolved.
    async fn commit_success(&self, writes: Writes) -> Result<Option<()>, Fault> {
        let commands = &self.scheduler.commands;
        let attempted = &self.send.record;
        if commands.committer.commit_writes(writes, &self.context).await?.is_some() {
            return Ok(Some(()));
        }

        // The commit had a conflict. If the send has a saga key, another send or a call may just have begun the saga
        // with that key. Call the handler again: it now finds that saga, and returns writes that only remove the send.
        if attempted.key.is_some()
            && let Ok(Handled { uncommitted: Some(writes), .. }) =
                Box::pin(self.call_handler()).await
        {
            return Ok(commands.committer.commit_writes(writes, &self.context).await?.map(drop));
        }

        // The conflict may also come from an operator's retry that rewrote the record just as the attempt began. A
        // handler without a `Tx` has done its work in spite of the conflict. In that case, remove the rewritten record,
        // or the handler would run a second time.
        let is_plain = self.scheduler.catalog.is_plain(&attempted.command.name);
        let current = Box::pin(StoredSend::read(&*commands.node.journal, self.name)).await?;
        let Some(mut current) = current else { return Ok(None) };
        let is_same_send =
            current.record.id == attempted.id && current.record.sent_at == attempted.sent_at;
        let has_run_here = is_plain && current.record.job.is_none();
        if !is_same_send || !has_run_here {
            return Ok(None);
        }
        Ok(commands.committer.commit_writes(current.removal(), &self.context).await?.map(drop))
    }
}

/// True if `name` is paused, or was resumed less than `limits.retry_period` ago. A failing send is then still retried,
/// since the retry period restarts when a pause ends.
fn is_resumed_lately(scheduler: &Scheduler, kind: Pausable, name: &str) -> bool {
    let node = &scheduler.node;
    let unpaused_for = scheduler.commands.pauses.unpaused_for(kind, name, node.host.wall_ms());
    unpaused_for < node.limits.retry_period
}
