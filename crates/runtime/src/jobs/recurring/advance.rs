//! Moves a schedule on: to its next occurrence when one ends, or past those that it has missed.

use catga_journal::failpoints::Failpoint;
use catga_vocabulary::{Due, Fault, Missed, Timestamp, owned_name, split_owner};

use super::Recurrence;
use crate::Pausable;
use crate::command::Commands;
use crate::command::commit::Writes;
use crate::command::stored::{derived_key, unreadable};
use crate::jobs::schedules::missed::{choose, is_too_late};
use crate::jobs::stored::StoredJob;
use crate::jobs::{JobRecord, key};
use crate::scheduler::failures::Failures;
use crate::scheduler::limiter::Limit;
use crate::scheduler::time::Now;

/// Adds the next occurrence to the `writes` that remove the job `name`, if that is a schedule.
///
/// Call it before the attempt, so that an occurrence never runs unless its successor is known.
pub(in crate::jobs) fn write_next(
    commands: &Commands,
    name: &str,
    record: &JobRecord,
    writes: &mut Writes,
) -> Result<(), Fault> {
    let Some(schedule) = &record.schedule else { return Ok(()) };
    let occurrences = schedule.occurrences().map_err(|why| unreadable(&key(name), why))?;
    let mut ended = Timestamp::from_millis(record.context.occurrence_ms);
    if Failpoint::NextOccurrenceFromNow.is_active() {
        ended = ended.max(Now::of(commands).wall);
    }
    if let Some(next) = occurrences.after(ended) {
        let next = successor(record, schedule, ended, next);
        write_occurrence(commands, name, next, writes);
    }
    Ok(())
}

/// Replaces the occurrence of `job` by a later one, if the schedule's [`Missed`] says so. Returns true if it has
/// rewritten the record, whose new pointer then starts the attempt.
pub(in crate::jobs) async fn skip_missed(
    commands: &Commands,
    name: &str,
    job: &mut StoredJob,
) -> Result<bool, Fault> {
    let Some(schedule) = job.record.schedule.clone() else { return Ok(false) };
    let missed = schedule.on_missed();
    // An occurrence stays once its record is rewritten: by this choice, by a failure, or by an operator.
    if missed == Missed::All || job.record.sent_at.is_some() {
        return Ok(false);
    }
    if !Now::of(commands).is_wall_confirmed {
        commands.clock.confirm_wall().await;
    }

    let now = Now::of(commands).wall;
    let current = Timestamp::from_millis(job.record.context.occurrence_ms);
    let occurrences = schedule.occurrences().map_err(|why| unreadable(&key(name), why))?;
    let after =
        |time: Timestamp| if time < current { Some(current) } else { occurrences.after(time) };
    let pause = commands.pauses.span_ms(Pausable::Sends, &job.record.command.name);
    let Some(chosen) = choose(missed, after, just_before(current), now, &[pause]) else {
        return Ok(false);
    };
    let is_skipped = is_too_late(missed, chosen, now);
    let Some(next) = (if is_skipped { after(chosen) } else { Some(chosen) }) else {
        return Ok(false);
    };
    // An occurrence that is on time is recorded as chosen, since it may now wait long for a breaker or a rate limit.
    if next == current && missed != Missed::None {
        return Ok(false);
    }

    let mut writes = job.removal();
    let settled = if is_skipped { chosen } else { just_before(chosen) };
    let mut record = successor(&job.record, &schedule, settled, next);
    // Without this, a schedule behind a backlog could be replaced each time that its turn comes, and never run.
    record.sent_at = (!is_skipped).then_some(job.offset.0);
    write_occurrence(commands, name, record, &mut writes);
    let context = job.record.context.to_context();
    if commands.committer.commit_writes(writes, &context).await?.is_some() && next != current {
        tracing::warn!(job = name, from = %current, "a schedule skips missed occurrences");
    }
    Ok(true)
}

/// The name under which the dead `letter` of the job `name` is stored. The letter of an occurrence has a name of its
/// own, and does not recur.
pub(in crate::jobs) fn name_of_letter(name: &str, letter: &mut JobRecord) -> String {
    if letter.schedule.take().is_none() {
        return name.to_owned();
    }
    let (name, owner) = split_owner(name);
    let name = format!("{name}@{}", Timestamp::from_millis(letter.context.occurrence_ms));
    match owner {
        Some(owner) => owned_name(&name, &owner),
        None => name,
    }
}

/// The record of the occurrence `next`, when those up to `settled` are over.
fn successor(
    record: &JobRecord,
    schedule: &Recurrence,
    settled: Timestamp,
    next: Timestamp,
) -> JobRecord {
    let mut schedule = schedule.clone();
    schedule.settled_ms = settled.as_millis();
    schedule.periods.retain(|period| period.upto_ms.is_none_or(|ms| ms >= next.as_millis()));

    let mut record = record.clone();
    if let Some(command) = schedule.next_command.take() {
        record.command = *command;
    }
    record.failures = Failures::default();
    record.sent_at = None;
    record.remote = None;
    set_occurrence(&mut record, schedule, next);
    record
}

/// Makes `record` stand for the occurrence of `schedule` at `time`.
pub(super) fn set_occurrence(record: &mut JobRecord, schedule: Recurrence, time: Timestamp) {
    // The id is not random, so that another application recognizes an occurrence that is repeated after a restore.
    record.id = derived_key(&format!("occurrence/{:x}/{}", schedule.seed, time.as_millis()));
    if let Some(policy) = &mut record.policy {
        policy.move_expiry(record.context.occurrence_ms, time.as_millis());
    }
    record.context.occurrence_ms = time.as_millis();
    record.schedule = Some(Box::new(schedule));
}

/// Adds `record`, which is due at the time of its occurrence, to `writes`.
pub(super) fn write_occurrence(
    commands: &Commands,
    name: &str,
    mut record: JobRecord,
    writes: &mut Writes,
) {
    let now = Now::of(commands);
    let time = Timestamp::from_millis(record.context.occurrence_ms);
    record.sent_ms = Some(time.max(now.wall).as_millis());
    // The job of a saga ends when the saga begins. A limit makes the next occurrence wait for the end of that saga.
    let catalog = commands.catalog.get().and_then(std::sync::Weak::upgrade);
    if catalog.is_some_and(|catalog| catalog.is_saga(&record.command.name)) {
        record.limit.get_or_insert_with(|| Limit::new(name, 1));
    }
    let due = if record.failures.attempts > 0 { record.due } else { None };
    let due = due.unwrap_or_else(|| now.time_of(Due::At(time)));
    record.write(commands, name, Some(due), writes);
}

pub(super) fn just_before(time: Timestamp) -> Timestamp {
    Timestamp::from_millis(time.as_millis().saturating_sub(1))
}
