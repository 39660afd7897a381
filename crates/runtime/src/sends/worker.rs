use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use catga_core::saga::{AttemptError, StepResult};
use catga_core::{CatchPanic, Context, Fault, FaultCode, NO_CONTEXT, StreamName};
use catga_host::timeout;
use tracing::Instrument;

use super::{SendRecord, key};
use crate::agenda::Agenda;
use crate::agenda::catalog::Handler;
use crate::agenda::failures::attempt_timed_out;
use crate::agenda::stored::read;
use crate::agenda::workers::Mailbox;
use crate::balance::Workload;
use crate::commit::{JoinedJob, Writes, changed_meanwhile};
use crate::saga;

/// Runs the send of `mailbox` if the mailbox has its current pointer, and removes stale pointers.
pub(crate) async fn run(agenda: &Agenda, mailbox: &Mailbox) -> Result<(), Fault> {
    let pointers = mailbox.take();
    // The program's decoder may panic, and the pointers must not be lost.
    let handled = CatchPanic::new(handle(agenda, &mailbox.job, &pointers)).await;
    let handled = handled.unwrap_or_else(|panic| Err(Fault::new(FaultCode::Panicked, panic)));
    handled.inspect_err(|_| mailbox.put(pointers))
}

async fn handle(agenda: &Agenda, name: &str, pointers: &[StreamName]) -> Result<(), Fault> {
    let (committer, journal) = (&agenda.committer, &*agenda.committer.journal);
    if let Some((offset, mut record)) = read::<SendRecord>(journal, &key(name)).await?
        && record.pointer(name).is_some_and(|own| pointers.contains(&own))
    {
        // The send's owner receives the same pointers.
        if !committer.owns(Workload::Sends(&record.command.name))
            || agenda.holds(record.incarnation).await?
        {
            return Ok(());
        }
        let span = tracing::debug_span!("send", name, command = record.command.name);
        let (removal, context) = (record.removal(name, offset), record.context.to_context());
        DueSend { agenda, name, record, context, removal }.run().instrument(span).await?;
    }
    // The send has run or was replaced, so none of the pointers is its current one.
    let mut stale = Writes::default();
    for pointer in pointers {
        if journal.record(pointer).await?.is_some() {
            stale.delete(pointer.clone());
        }
    }
    if !stale.records.is_empty() {
        committer.commit_writes(stale, &NO_CONTEXT).await?;
    }
    Ok(())
}

struct DueSend<'a> {
    agenda: &'a Agenda,
    name: &'a str,
    record: SendRecord,
    context: Context,
    removal: Writes,
}

impl DueSend<'_> {
    /// Makes one attempt, and records its success or its failure.
    async fn run(mut self) -> Result<(), Fault> {
        let mut postponed = None;
        let attempted = self.attempt(&mut postponed).await;
        let (agenda, send, command) = (self.agenda, self.name, self.record.command.name.clone());
        let committer = &agenda.committer;
        let error = match attempted {
            Ok(rejection) => {
                committer.sends.add(-1);
                agenda.metrics.count_send(if rejection.is_some() { "rejected" } else { "done" });
                if let Some(rejection) = rejection {
                    tracing::info!(send, command, rejection, "the handler rejected a send");
                }
                return Ok(());
            }
            Err(error) => error,
        };
        let failures = &mut self.record.failures;
        if let Some(wait) = postponed {
            failures.postpone(&error, wait, committer);
            let due = Some(failures.next_attempt);
            self.record.write(committer, send, due, &mut self.removal);
            agenda.metrics.count_send("postponed");
            return committer.commit_writes(self.removal, &self.context).await.map(drop);
        }
        let due = failures.add(&error, committer).then_some(failures.next_attempt);
        let attempts = failures.attempts;
        self.record.write(committer, send, due, &mut self.removal);
        // A conflict means that the attempt did commit, or that the send was replaced or removed.
        if committer.commit_writes(self.removal, &self.context).await?.is_some() {
            agenda.metrics.count_send("failed");
            match due {
                Some(_) => {
                    tracing::warn!(send, command, attempts, error, "a send failed; trying again")
                }
                None => tracing::error!(
                    send,
                    command,
                    attempts,
                    error,
                    "a send gave up: it is a dead letter"
                ),
            }
        }
        Ok(())
    }

    /// Runs the command and removes the send. Returns the rejection, if there is one. Sets `postponed` after a failure
    /// that does not count as an attempt.
    async fn attempt(&self, postponed: &mut Option<Duration>) -> Result<Option<String>, String> {
        let Self { agenda, record, context, removal, .. } = self;
        let (committer, command) = (&agenda.committer, &record.command);
        let (entry, payload) = agenda.catalog.entry_of(command)?;
        let answer =
            match &entry.handler {
                Handler::Durable => {
                    let last = Mutex::new(None);
                    let joined = |answer| {
                        *last.lock().unwrap_or_else(PoisonError::into_inner) = Some(answer);
                        Ok(removal.clone())
                    };
                    let handler = &agenda.joined_handlers[command.name.as_str()];
                    handler
                        .run_joined(
                            &payload,
                            context,
                            &JoinedJob {
                                origin: &record.id,
                                cause: Some(&record.cause_of_handler()),
                                writes: &joined,
                            },
                        )
                        .await?;
                    last.into_inner().unwrap_or_else(PoisonError::into_inner)
                }
                Handler::Plain(run) => {
                    let attempt = run(payload, context.clone(), committer.journal.applied().get());
                    let answer =
                        match timeout(&*committer.host, committer.limits.attempt_timeout, attempt)
                            .await
                        {
                            Ok(Ok(answer)) => Some(answer),
                            // The handler has answered, and a send does not record the answer.
                            Ok(Err(AttemptError::Permanent(_))) => None,
                            Ok(Err(AttemptError::Transient(error))) => return Err(error),
                            Ok(Err(AttemptError::Postponed { error, wait })) => {
                                *postponed = Some(wait);
                                return Err(error);
                            }
                            Err(_) => return Err(attempt_timed_out(committer)),
                        };
                    self.commit(removal).await?;
                    answer
                }
                Handler::Saga(_) => {
                    let mut writes = removal.clone();
                    let digest = (entry.schemas.digest)(&command.payload);
                    let begin =
                        saga::begin_by_send(committer, record, record.sent_at, digest).await;
                    writes.append(begin.map_err(|fault| fault.to_string())?);
                    self.commit(&writes).await?;
                    None
                }
            };
        Ok(match answer {
            Some(StepResult::Rejection(error)) => Some((entry.rejection)(&error)),
            _ => None,
        })
    }

    /// Retries the commit, so that a full disk does not rerun the handler.
    async fn commit(&self, writes: &Writes) -> Result<(), String> {
        let commit = || self.agenda.committer.commit_writes(writes.clone(), &self.context);
        let committed = self.agenda.retrying(("send", self.name), commit).await;
        committed.flatten().map(drop).ok_or_else(|| changed_meanwhile().to_string())
    }
}
