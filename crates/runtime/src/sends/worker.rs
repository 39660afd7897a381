use std::pin::pin;
use std::time::Duration;

use bytes::Bytes;
use catga_core::saga::StepResult;
use catga_core::{Context, Failure, Fault, FaultCode, StreamName};
use parking_lot::Mutex;
use tracing::Instrument;

use super::saga_start::begin_by_send;
use super::schedules::Occurrence;
use super::stored::{StoredSend, failures_key};
use super::{SendRecord, SendRuntime, remote};
use crate::Pausable;
use crate::base::job_error::{JobError, JobErrorKind, OwnError};
use crate::base::supervisor::{Setback, Subject, Work};
use crate::command::balance::Workload;
use crate::command::catalog::{AttemptResult, Handler};
use crate::command::commit::{JoinedJob, Writes, changed_meanwhile};
use crate::command::sends::{CurrentJob, report_forbidden};
use crate::command::stored::{StoredCommand, StoredContext, derived_key};
use crate::scheduler::time::Now;
use crate::scheduler::workers::Mailbox;
use crate::scheduler::{NO_TIME_LIMIT, Scheduler};

const LOG_TARGET: &str = "catga_runtime::jobs::sends::worker";

const SAGA_EXISTS: &str = "an earlier send has begun its saga, as when an inbox runs a message again after \
                           `remembered`; discard this send if it is a duplicate, or retry it to begin another saga";

const NO_SAGA: &str = "it has a key, and its command is no saga of this application; retry this send to run it \
                       without the key, or discard it";

/// Runs the send of `mailbox` if the mailbox has its due pointer, and removes stale pointers.
pub(super) async fn run(sends: &SendRuntime, mailbox: &Mailbox) -> Result<(), Fault> {
    let pointers = mailbox.take();
    handle(sends, mailbox, &pointers).await.inspect_err(|_| mailbox.put(pointers))
}

async fn handle(
    sends: &SendRuntime,
    mailbox: &Mailbox,
    pointers: &[StreamName],
) -> Result<(), Fault> {
    let scheduler = &*sends.scheduler;
    let commands = &scheduler.commands;
    let name = mailbox.job.as_str();
    if let Some(mut send) = StoredSend::read(&*commands.node.journal, name).await?
        && send.is_due(&*commands.node.journal, pointers).await?
    {
        // The send's owner receives the same pointers.
        if !commands.balancer.owns(Workload::Sends(&send.record.command.name))
            || scheduler.holds(send.record.incarnation).await?
            || Occurrence::paused_since_ms(sends, &send.record.command.name, name).await?.is_some()
        {
            return Ok(());
        }
        let span = tracing::debug_span!(target: LOG_TARGET, "send", name, command = send.record.command.name);
        let removal = send.removal();
        let context = send.record.context.to_context();
        let work = &mailbox.work;
        DueSend { sends, scheduler, work, name, send, context, removal }
            .run()
            .instrument(span)
            .await?;
        work.advanced();
    }
    remove_stale(scheduler, name, pointers).await
}

/// Removes the pointers and the failures of a send that was replaced or removed.
async fn remove_stale(
    scheduler: &Scheduler,
    name: &str,
    pointers: &[StreamName],
) -> Result<(), Fault> {
    let journal = scheduler.journal();
    let mut stale = Writes::default();
    for pointer in pointers {
        if journal.record(pointer).await?.is_some() {
            stale.delete(pointer.clone());
        }
    }
    if stale.records.is_empty() {
        return Ok(());
    }
    let failures = journal.record(&failures_key(name)).await?;
    let send = StoredSend::read(journal, name).await?;
    stale.records.retain(|write| !send.as_ref().is_some_and(|send| send.has_pointer(&write.key)));
    if let Some(failures) = failures
        && !send.is_some_and(|send| send.has_separate_failures())
    {
        stale.require(failures_key(name), Some(failures.offset));
        stale.delete(failures_key(name));
    }
    if !stale.records.is_empty() {
        scheduler.commit(stale).await?.ok_or_else(changed_meanwhile)?;
    }
    Ok(())
}

/// The streaks in which a send counts: that of its command, and that of its name.
fn subjects<'a>(command: &'a str, name: Option<&'a str>) -> impl Iterator<Item = Subject<'a>> {
    let all = Subject { command, step: None, send: None };
    std::iter::once(all).chain(name.is_some().then_some(Subject { send: name, ..all }))
}

fn is_resumed_lately(
    Scheduler { commands, node, .. }: &Scheduler,
    kind: Pausable,
    name: &str,
) -> bool {
    commands.pauses.unpaused_for(kind, name, node.host.wall_ms()) < node.limits.retry_period
}

fn error_of_begin(fault: Fault) -> JobError {
    if fault.is_permanent() || fault.code() == FaultCode::WrongState {
        return JobError::new(JobErrorKind::Permanent, fault.into());
    }
    JobError::transient(fault)
}

struct DueSend<'a> {
    sends: &'a SendRuntime,
    scheduler: &'a Scheduler,
    work: &'a Work,
    name: &'a str,
    send: StoredSend,
    context: Context,
    removal: Writes,
}

/// How the program's code has handled a send.
struct Handled {
    rejection: Option<String>,
    /// The effect that removes the send; none if the handler's effect did.
    uncommitted: Option<Writes>,
}

impl DueSend<'_> {
    /// Makes one attempt, and records its success or its failure.
    async fn run(mut self) -> Result<(), Fault> {
        let may_be_remote = self.send.record.job.is_some() || !self.sends.calls.links.0.is_empty();
        if may_be_remote && remote::rebind(&self.sends.calls, &mut self.send.record).await? {
            let commands = &self.scheduler.commands;
            let writes = self.send.rewrite(commands, Some(Now::of(commands).ready()));
            return commands.committer.commit_writes(writes, &self.context).await.map(drop);
        }
        let occurrence =
            Occurrence::find(self.sends, &self.send.record.command.name, self.name).await?;
        let texts = &self.scheduler.node.error_texts;
        let watch = texts.watch();
        let given_name = (self.name != self.send.record.id).then_some(self.name);
        let attempted = self.attempt().await.map_err(|error| error.cleaned(texts, watch));
        let own_error = attempted.as_ref().err().and_then(|error| error.own);
        if own_error == Some(OwnError::NoSaga) {
            self.send.record.key = None;
        }
        // A callee has recorded each final error under the key of the job, unless that has expired.
        if let Err(error @ JobError { kind: JobErrorKind::Permanent, .. }) = &attempted
            && (own_error == Some(OwnError::SagaExists)
                || (self.send.record.job.is_some()
                    && error.hints().code != Some(FaultCode::Expired)))
        {
            // The key of the saga or of the job that a retry begins.
            let StoredSend { record, offset, .. } = &mut self.send;
            (record.id, record.job) = (derived_key(&format!("{}/{offset}", record.id)), None);
        }
        self.send.record.failures.is_by_crash = own_error == Some(OwnError::Crashed);
        let scheduler = self.scheduler;
        let send = self.name;
        let command = self.send.record.command.name.clone();
        let commands = &scheduler.commands;
        let failures = &mut self.send.record.failures;
        let extend_streak = |setback: Setback<'_>| {
            for subject in subjects(&command, given_name) {
                commands.node.supervisor.streaks.extend(subject, setback, commands.node.host.now());
            }
        };
        let error = match attempted {
            Ok(rejection) => {
                commands.sends.add(-1);
                self.sends.metrics.count_send(if rejection.is_some() {
                    "rejected"
                } else {
                    "done"
                });
                // A saga has only begun.
                if let Some(occurrence) = occurrence
                    && !scheduler.catalog.is_saga(&command)
                {
                    Box::pin(occurrence.answered(rejection.is_none(), "the log")).await;
                }
                if let Some(rejection) = rejection {
                    let correlation_id = self.context.correlation.as_deref();
                    tracing::info!(target: LOG_TARGET,
                        send,
                        command,
                        rejection,
                        correlation_id,
                        "the handler rejected a send"
                    );
                }
                return Ok(());
            }
            Err(error @ JobError { kind: JobErrorKind::Postponed(wait), .. }) => {
                failures.postpone(&error, wait, commands);
                extend_streak(failures.setback(wait, true));
                self.sends.metrics.count_send("postponed");
                let writes = self.send.retry_later(commands);
                return commands.committer.commit_writes(writes, &self.context).await.map(drop);
            }
            Err(error) => error,
        };
        let is_in_time = failures.add(&error, commands)
            || is_resumed_lately(scheduler, Pausable::Sends, &command)
            || occurrence
                .is_some_and(|it| is_resumed_lately(scheduler, Pausable::Schedule, it.schedule()));
        let is_retried = is_in_time && error.kind == JobErrorKind::Transient;
        let attempts = failures.attempts;
        let failures = failures.clone();
        let error = error.to_string();
        let writes = match is_retried {
            true => self.send.retry_later(commands),
            false => self.send.rewrite(commands, None),
        };
        // A conflict means that the attempt did commit, or that the send was replaced or removed.
        let is_recorded = commands.committer.commit_writes(writes, &self.context).await?.is_some();
        let mut setback = failures.setback(Duration::ZERO, is_recorded);
        setback.is_reported |= is_recorded && !is_retried;
        extend_streak(setback);
        if is_recorded {
            self.sends.metrics.count_send("failed");
            let correlation_id = self.context.correlation.as_deref();
            if is_retried {
                tracing::warn!(target: LOG_TARGET,
                    send,
                    command,
                    attempts,
                    error,
                    correlation_id,
                    "a send failed; trying again"
                );
            } else {
                tracing::error!(target: LOG_TARGET,
                    send,
                    command,
                    attempts,
                    error,
                    correlation_id,
                    "a send gave up: it is a dead letter"
                );
            }
        }
        Ok(())
    }

    /// Runs the command and removes the send. Returns the rejection, if there is one.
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
        // With the offset, a send that an operator retries is a new item.
        let item = (record.id.as_str(), self.send.offset.0);
        let attempted = {
            let handler = pin!(self.call_handler());
            match record.job {
                // Its handler cannot end this process, so it is never a suspect.
                Some(_) => Ok(handler.await),
                None => self.work.attempt(item, time_limit, handler).await,
            }
        };
        let Handled { rejection, uncommitted } = attempted??;
        // Before the commit, which fails if the send was replaced meanwhile.
        for subject in subjects(&record.command.name, Some(self.name)) {
            scheduler.node.supervisor.streaks.end(subject);
        }
        if let Some(writes) = uncommitted {
            // Only the commit is retried, so that a full disk does not rerun the handler.
            let commit = || Box::pin(self.commit_success(writes.clone()));
            let committed = scheduler.retrying(self.work, commit).await.flatten();
            committed.ok_or_else(|| JobError::transient(changed_meanwhile()))?;
        }
        Ok(rejection)
    }

    /// Commits the `writes` that end the send; none after a conflict. An operator's retry may have rewritten the record
    /// as the attempt began. A handler without a `Tx` has had its effect, so that record is removed too.
    async fn commit_success(&self, writes: Writes) -> Result<Option<()>, Fault> {
        let commands = &self.scheduler.commands;
        let own = &self.send.record;
        if commands.committer.commit_writes(writes, &self.context).await?.is_some() {
            return Ok(Some(()));
        }
        // Another send or a call may have just begun the saga of its key.
        if own.key.is_some()
            && let Ok(Handled { uncommitted: Some(writes), .. }) =
                Box::pin(self.call_handler()).await
        {
            return Ok(commands.committer.commit_writes(writes, &self.context).await?.map(drop));
        }
        let is_plain = self.scheduler.catalog.is_plain(&own.command.name);
        let now = Box::pin(StoredSend::read(&*commands.node.journal, self.name)).await?;
        let Some(mut now) = now.filter(|it| {
            let SendRecord { id, sent_at, job, .. } = &it.record;
            is_plain && job.is_none() && *id == own.id && *sent_at == own.sent_at
        }) else {
            return Ok(None);
        };
        Ok(commands.committer.commit_writes(now.removal(), &self.context).await?.map(drop))
    }

    /// Reports that the send begins nothing, since its key has a saga. That is meant for a repeated request, but after
    /// a sequence has gone back it is the only trace of a new order that never runs.
    fn report_joined(&self) {
        self.sends.metrics.joined_sagas.inc();
        let record = &self.send.record;
        tracing::info!(target: LOG_TARGET,
            command = record.command.name.as_str(),
            key = record.key.as_deref(),
            correlation_id = self.context.correlation.as_deref(),
            "a send has joined the earlier saga of its key, and begins no other"
        );
    }

    async fn call_handler(&self) -> Result<Handled, JobError> {
        let Self { scheduler, context, removal, .. } = self;
        let record = &self.send.record;
        let commands = &scheduler.commands;
        let command = &record.command;
        // Another release may decode the command.
        let (entry, payload) =
            scheduler.catalog.entry_of(command).map_err(JobError::transient_because)?;
        scheduler.catalog.check_fields(&commands.node, command);
        if record.key.is_some() && !matches!(entry.handler, Handler::Saga(_)) {
            return Err(JobError::permanent_because(NO_SAGA.to_owned()).with_own(OwnError::NoSaga));
        }
        let (answer, uncommitted): (AttemptResult, _) = match (&record.job, &entry.handler) {
            (Some(job), _) => {
                let command =
                    StoredCommand { schema: entry.schemas.version, payload, ..command.clone() };
                let answer =
                    Box::pin(remote::attempt(&self.sends.calls, (record, job), command, context))
                        .await;
                (answer, Some(removal.clone()))
            }
            (None, Handler::Imported(_)) => unreachable!("the send has recorded its job"),
            (None, Handler::Durable) => {
                let last = Mutex::new(StepResult::Reply(Bytes::new()));
                let joined = |answer| {
                    *last.lock() = answer;
                    Ok(removal.clone())
                };
                let cause = record.cause_of_handler();
                let joined = JoinedJob { origin: &record.id, cause: Some(&cause), writes: &joined };
                let handler = &scheduler.joined_handlers[command.name.as_str()];
                match handler.try_joined(&payload, context, &joined, None).await {
                    Ok(_) => (Ok(last.lock().clone()), None),
                    Err(Failure::Fault(fault)) if fault.is_permanent() => {
                        (Ok(StepResult::Fault(fault)), None)
                    }
                    Err(error) => (Err(JobError::transient(error)), None),
                }
            }
            (None, Handler::Plain(run)) => {
                let applied = commands.node.journal.applied().get();
                let job =
                    CurrentJob::of_handler(&*commands.node.journal, record.cause_of_handler());
                let answer = run(payload, context.clone(), applied, job).await;
                (answer, Some(removal.clone()))
            }
            (None, Handler::Saga(_)) => {
                let mut writes = removal.clone();
                let begin = begin_by_send(commands, record, &entry.schemas, &payload);
                match Box::pin(begin).await.map_err(error_of_begin)? {
                    Some(begin) => writes.append(begin),
                    None if record.key.is_some() => self.report_joined(),
                    // A schedule repeats an occurrence if its clock is set far back.
                    None if record.context == StoredContext::default() => {}
                    None => {
                        let error = JobError::permanent_because(SAGA_EXISTS.to_owned());
                        return Err(error.with_own(OwnError::SagaExists));
                    }
                }
                (Ok(StepResult::Reply(Bytes::new())), Some(writes))
            }
        };
        let rejection = match answer {
            Ok(StepResult::Fault(fault)) => {
                return Err(JobError::new(JobErrorKind::Permanent, fault.into()));
            }
            Ok(StepResult::Rejection(error)) => {
                if (entry.is_forbidden)(&error) {
                    report_forbidden(&scheduler.node, &command.name);
                }
                Some((entry.rejection)(&error))
            }
            // The latter is an answer that cannot be recorded, and a send does not record its answer.
            Ok(_) | Err(JobError { kind: JobErrorKind::Permanent, .. }) => None,
            Err(error) => return Err(error),
        };
        Ok(Handled { rejection, uncommitted })
    }
}
