//! The worker of a job. The scheduler starts it when a *pointer* with the job's name is due. A pointer is a small
//! record whose key says when to run the job.
//!
//! The worker reads the job, and makes one attempt if the pointer still belongs to that job. If the job was replaced
//! or removed, the pointer is *stale*, and the worker only deletes it.
//!
//! In the order in which a failed job passes them:
//!
//! 1. [`due_job`] makes the attempt, and records its success.
//! 2. [`failure`] records a failure: the job is retried, or given up. It also drops an expired job.
//! 3. [`ending`] decides what remains after each end: nothing, a follow-up or a dead letter.
//! 4. [`report`] passes the result to the log, the metrics and the supervisor.

mod due_job;
mod ending;
mod failure;
mod report;

use catga_vocabulary::{Fault, StreamName};
use tracing::Instrument;

use self::due_job::DueJob;
use super::schedules::Occurrence;
use super::stored::{StoredJob, failures_key};
use super::{JobRuntime, recurring, remote};
use crate::command::balance::Workload;
use crate::command::commit::{Writes, changed_meanwhile};
use crate::scheduler::runner::Runner;
use crate::scheduler::workers::Mailbox;
use crate::scheduler::{Scheduler, refusals};

/// Handles all pointers in `mailbox`. After a fault they are put back, so that the next call handles them again.
pub(super) async fn run(
    jobs: &JobRuntime,
    runner: &Runner,
    mailbox: &Mailbox,
) -> Result<(), Fault> {
    let pointers = mailbox.take();
    handle_pointers(jobs, runner, mailbox, &pointers).await.inspect_err(|_| mailbox.put(pointers))
}

/// Drops the job if it has expired, or attempts it if one of the due `pointers` belongs to it. Then deletes the stale
/// pointers.
async fn handle_pointers(
    jobs: &JobRuntime,
    runner: &Runner,
    mailbox: &Mailbox,
    pointers: &[StreamName],
) -> Result<(), Fault> {
    let scheduler = &*jobs.scheduler;
    let commands = &scheduler.commands;
    let name = mailbox.name.as_str();
    let Some(mut job) = StoredJob::read(&*commands.node.journal, name).await? else {
        return remove_stale(scheduler, name, pointers).await;
    };
    let is_due = job.is_due(&*commands.node.journal, pointers).await?;
    let may_expire = job.record.expiry().is_some();
    if is_due || may_expire {
        // Operators are told that a job which is newer than its pause has not begun.
        commands.pauses.catch_up(&commands.node, job.offset).await?;
        // Skip the job if another node runs this command's jobs: that node finds the same pointers. Also skip it if
        // it is paused, or held (as after a restore): the scheduler finds its pointers again once an operator resumes
        // it.
        if !commands.balancer.owns(Workload::Sends(&job.record.command.name))
            || !scheduler.has_checked_databases().await
            || scheduler.holds(job.record.incarnation).await?
            || Occurrence::paused_since_ms(jobs, &job.record.command.name, name).await?.is_some()
        {
            return Ok(());
        }

        let recurs = job.record.schedule.is_some();
        if recurs && Box::pin(recurring::skip_missed(commands, name, &mut job)).await? {
            return remove_stale(scheduler, name, pointers).await;
        }

        let span = tracing::debug_span!("send", name, command = job.record.command.name);
        let mut removal = job.removal();
        recurring::write_next(commands, name, &job.record, &mut removal)?;
        let mut context = job.record.context.to_context();
        context.failed_attempts = job.record.failures.attempts;
        // The deadline limits a handler with a `Tx`, and the supervisor any other.
        if let Some(timeout) = job.record.policy().attempt_timeout()
            && !scheduler.catalog.is_plain(&job.record.command.name)
        {
            context.deadline = Some(timeout);
        }
        let work = &mailbox.work;
        let due_job = DueJob { jobs, scheduler, work, name, job, context, removal };
        let has_expired = may_expire && Box::pin(due_job.drop_if_expired()).await?;
        if is_due
            && !has_expired
            && !remote::waits_for_callee(&jobs.calls, runner, mailbox, &due_job.job, pointers)
        {
            due_job.run().instrument(span).await?;
            // A circuit breaker or a rate limit has refused the attempt, which has recorded nothing.
            if let Some(callee) = refusals::take_awaited()
                && let Some(job) = Box::pin(StoredJob::read(scheduler.journal(), name)).await?
            {
                remote::park(mailbox, &job, pointers, callee);
                Box::pin(super::progress::forget(scheduler, name)).await?;
            }
        }
        work.advanced();
    }
    remove_stale(scheduler, name, pointers).await
}

/// Deletes what a replaced or removed job has left behind under `name`: its pointers among `pointers`, and the
/// separate record in which a large job keeps its failures. Whatever belongs to the current job of that name is kept.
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
    // The usual case: the effect of the attempt has deleted the only pointer.
    if stale.records.is_empty() {
        return Ok(());
    }

    let failures = journal.record(&failures_key(name)).await?;
    let job = StoredJob::read(journal, name).await?;
    if let Some(job) = &job {
        let expiry_pointer = job.record.expiry_pointer(name);
        let is_own =
            |key: &StreamName| job.has_pointer(key) || expiry_pointer.as_ref() == Some(key);
        stale.records.retain(|deletion| !is_own(&deletion.key));
    }
    if let Some(failures) = failures
        && !job.is_some_and(|job| job.has_separate_failures())
    {
        // Delete the record only if it is unchanged, since the current job may have stored its own failures there
        // after the read above.
        stale.require(failures_key(name), Some(failures.offset));
        stale.delete(failures_key(name));
    }

    if !stale.records.is_empty() {
        scheduler.commit(stale).await?.ok_or_else(changed_meanwhile)?;
    }
    Ok(())
}
