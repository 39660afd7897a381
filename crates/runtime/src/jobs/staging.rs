//! Turns the `tx.send` and `tx.unsend` calls of a transaction into writes. Each job gets a record, and a *pointer*: a
//! second record, whose key tells the scheduler when the job is due.
//!
//! The writes become part of the transaction's own effect. So a job exists exactly if its transaction has committed.

use std::collections::{BTreeMap, BTreeSet};

use catga_vocabulary::{Due, EncodedCommand, Fault, FaultCode, StagedSend, Timestamp};

use super::kept_status::KeptStatus;
use super::policy::StoredPolicy;
use super::saga_start::check_key_of_job;
use super::{JobRecord, follow_up, key, recurring};
use crate::calls::request::check_names_of_work;
use crate::command::Commands;
use crate::command::commit::Writes;
use crate::command::jobs::ids::origin_of_send;
use crate::command::jobs::names::check_commands;
use crate::command::jobs::{Cause, JobOrigin};
use crate::command::stored::StoredContext;
use crate::scheduler::limiter::Limit;
use crate::scheduler::stored_command::check_size;
use crate::scheduler::time::Now;

/// Returns the writes for the `jobs` of one transaction.
///
/// # Errors
/// When the cluster cannot run jobs, the jobs would exceed `limits.sends`, a key is invalid, or a command is too
/// large.
pub(crate) fn stage(
    commands: &Commands,
    jobs: &[StagedSend],
    sender: &JobOrigin<'_>,
) -> Result<Writes, Fault> {
    commands.node.check_jobs()?;
    check_room(commands, jobs, sender)?;
    let now = Now::of(commands);
    let mut context = StoredContext::new(sender.context, sender.id);
    // What an occurrence sends is no occurrence.
    context.occurrence_ms = 0;
    if jobs.len() > 1 {
        check_commands(jobs)?;
    }

    let mut writes = Writes::default();
    let series = commands_of_series(jobs);
    for (index, job) in jobs.iter().enumerate() {
        match job {
            StagedSend::Send {
                command,
                due,
                name,
                key,
                concurrency,
                policy,
                or_else,
                schedule,
                tenant,
            } => {
                commands.node.check_tenant(tenant.as_deref())?;
                if let Some(key) = key {
                    check_key_of_job(commands, command, key)?;
                }
                check_names_of_work(commands, command, sender.context).map_err(Fault::invalid)?;
                let origin = origin_of_send(&sender.origin, index, command);
                let is_of_series = series.contains(&*command.name);
                let mut record = record_of(commands, &origin, command, context.clone())?;
                if tenant.is_some() {
                    record.is_for_other_tenant = *tenant != context.tenant;
                    record.context.tenant.clone_from(tenant);
                }
                record.key.clone_from(key);
                if let Some(or_else) = or_else {
                    record.or_else =
                        Some(follow_up::stored(commands, command, or_else, sender.context)?);
                }
                record.limit = concurrency.as_ref().map(|(key, most)| Limit::new(key, *most));

                if let Some(schedule) = schedule
                    && let Some(name) = name
                {
                    record.policy = StoredPolicy::of(policy, Timestamp::default());
                    recurring::stage(commands, name, record, schedule, sender, &mut writes)?;
                    continue;
                }

                let cause = cause_of_job(sender, name.as_deref());
                let is_due_at_once = *due == Due::NOW;
                record.series = is_of_series.then(|| Box::new(cause.clone()));
                // In a series, only a job that is due at once gets a `cause`. Without one, a job begins a new round:
                // see `commands_of_series`.
                record.cause = (!is_of_series || is_due_at_once).then_some(cause);
                record.sent_ms = (!is_due_at_once).then(|| now.wall.as_millis());

                record.policy = StoredPolicy::of(policy, wall_time_of(*due, now));
                if policy.keep_status.is_some() {
                    let name = name.as_deref().ok_or_else(|| status_without_name(&record))?;
                    KeptStatus::open(name, &record, &mut writes);
                } else if name.as_deref().is_some_and(|name| record.is_served(commands, name)) {
                    return Err(served_without_status(&record));
                }

                let name = name.as_ref().unwrap_or(&record.id).clone();
                record.write(commands, &name, Some(now.time_of(*due)), &mut writes);
            }
            StagedSend::Unsend(name) => writes.delete(key(name)),
        }
    }
    Ok(writes)
}

/// The wall time at which a job becomes due.
fn wall_time_of(due: Due, now: Now) -> Timestamp {
    match due {
        Due::After(wait) => now.wall_at(now.after(wait)),
        Due::At(time) => time,
    }
}

#[cold]
fn status_without_name(job: &JobRecord) -> Fault {
    let command = &job.command.name;
    Fault::invalid(format!("cannot send `{command}`: `keep_status` needs a name; add `.named(…)`"))
}

#[cold]
fn served_without_status(job: &JobRecord) -> Fault {
    let command = &job.command.name;
    Fault::internal(format!(
        "cannot send `{command}`: a route serves its status, and would not find it after its end; add \
         `.keep_status(Duration::from_hours(24))`"
    ))
}

/// Fails if the new `jobs` would exceed `limits.sends`.
fn check_room(
    commands: &Commands,
    jobs: &[StagedSend],
    sender: &JobOrigin<'_>,
) -> Result<(), Fault> {
    let new = jobs.iter().filter(|job| matches!(job, StagedSend::Send { .. })).count();
    // If the sender is itself a job or a saga, its first new job is not checked against the limit. Otherwise work in
    // which each job makes the next could not finish once the limit is reached.
    let counted = if sender.is_joined { new.saturating_sub(1) } else { new };
    if commands.sends.has_room(counted, commands.node.limits.sends) {
        return Ok(());
    }
    let message = format!(
        "{new} more sends would exceed the limit of {} that wait (`limits.sends`); try again later",
        commands.node.limits.sends
    );
    Err(Fault::no_room(message))
}

/// The [`Cause`] that `sender` passes on to a new job: the event or command that has led to it. If the new job
/// replaces an earlier job with the same `name`, the result also records the earlier job's cause.
fn cause_of_job(sender: &JobOrigin<'_>, name: Option<&str>) -> Cause {
    let mut cause = sender.cause.cloned().unwrap_or_default();
    if let Some(replaced) = name.and_then(|name| sender.replaced?.causes.get(name)) {
        cause.replaced = Some(replaced.clone());
    }
    cause
}

/// The names of the commands that form a *series*: the transaction sends them more than once, for different times, such
/// as reminders after 1, 3 and 7 days.
///
/// A saga gets the events since the [`Cause`] of its job, and all jobs of a series have the same cause. So a job
/// that is not due at once begins a new *round*: its saga gets an event from before the round only if no other saga has
/// received it. Where the round begins depends on the command:
///
/// - If the command's handler sends the saga, the round begins when that handler runs. So each instalment gets a
///   payment of its own.
/// - If the command is itself a saga of this application, the round begins at this transaction, for all these jobs
///   alike. So their sagas all get the same later event.
fn commands_of_series(jobs: &[StagedSend]) -> BTreeSet<&str> {
    let mut first_dues = BTreeMap::new();
    let mut series = BTreeSet::new();
    for job in jobs {
        let StagedSend::Send { command, due, schedule: None, .. } = job else { continue };
        let first_due = *first_dues.entry(&*command.name).or_insert(*due);
        if first_due != *due {
            series.insert(&*command.name);
        }
    }
    series
}

/// The record of a job of `command`, without its options.
fn record_of(
    commands: &Commands,
    origin: &str,
    command: &EncodedCommand,
    context: StoredContext,
) -> Result<JobRecord, Fault> {
    let has_own_type = commands.check_type(command).map_err(Fault::invalid)?;
    check_size(&commands.node, command)
        .map_err(|why| Fault::new(FaultCode::AnswerTooLarge, why))?;
    let mut record = JobRecord::new(commands, origin, command.into(), context);
    if has_own_type {
        record.written_in = commands.ids.session().0;
    }
    Ok(record)
}
