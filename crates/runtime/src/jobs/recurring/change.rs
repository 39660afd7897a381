//! Begins or changes a schedule, in the transaction that calls `tx.schedule`.
//!
//! A change takes effect at the time of its transaction. Suppose that a daily schedule is three days behind when a
//! handler makes it monthly. The three occurrences still run, and only then does the monthly rule apply. The
//! transaction has the condition that the schedule's record is unchanged, so no occurrence ends in between.

use std::sync::Weak;

use catga_vocabulary::{Fault, StagedSchedule, Timestamp};

use super::advance::{just_before, set_occurrence, write_occurrence};
use super::recurrence::{Period, Recurrence};
use super::rule::{Rule, Times};
use crate::command::Commands;
use crate::command::commit::Writes;
use crate::command::jobs::JobOrigin;
use crate::command::stored::decode;
use crate::jobs::{JobRecord, key};
use crate::scheduler::time::{Clock, Now};

/// The most rules that a schedule keeps, each with occurrences that are due.
const PERIODS_MAX: usize = 100;

/// A later first occurrence is a mistake, such as microseconds that are taken for milliseconds.
const WAIT_MAX_MS: u64 = 36_525 * 86_400_000;

/// The schedule that a transaction changes.
struct Former {
    record: JobRecord,
    schedule: Recurrence,
    stage: Stage,
}

/// How far the occurrence of a [`Former`] schedule has got.
#[derive(Clone, Copy, PartialEq)]
enum Stage {
    /// It is not due, so the change replaces it.
    Waiting,
    /// An attempt may have begun, so it stays.
    Due,
    /// Its own handler makes the change.
    Ending,
}

/// Checks the calendar of a schedule of `command`; also called by the testkit.
///
/// # Errors
/// `invalid`, with what is wrong.
#[doc(hidden)]
pub fn check_schedule(command: &str, staged: &StagedSchedule) -> Result<(), Fault> {
    Rule::of(&staged.calendar).map(drop).map_err(|why| invalid(command, &why))
}

/// Adds the schedule `name` to `writes`. `record` has its command and its options, as for a job that is due at the
/// wall time zero.
pub(in crate::jobs) fn stage(
    commands: &Commands,
    name: &str,
    mut record: JobRecord,
    staged: &StagedSchedule,
    sender: &JobOrigin<'_>,
    writes: &mut Writes,
) -> Result<(), Fault> {
    let command = record.command.name.clone();
    let invalid = |why: String| invalid(&command, &why);
    check_saga(commands, &record).map_err(invalid)?;
    let former = Former::find(commands, name, sender)?;
    let mut schedule = recurrence_of(&record, staged, former.as_ref()).map_err(invalid)?;
    let mut time = first_occurrence(&schedule, staged.now).map_err(invalid)?;

    // Each occurrence begins a chain of its own, so that its saga gets no event of an earlier one.
    record.cause = None;
    record.series = None;
    if let Some(Former { record: former, stage, .. }) = former {
        // What a restore holds stays held.
        record.incarnation = former.incarnation;
        if stage == Stage::Due {
            time = Timestamp::from_millis(former.context.occurrence_ms);
            carry_over(former, &mut record, &mut schedule);
        }
    }
    set_occurrence(&mut record, schedule, time);
    write_occurrence(commands, name, record, writes);
    Ok(())
}

/// Fails if the command is a saga whose occurrences could overlap.
fn check_saga(commands: &Commands, record: &JobRecord) -> Result<(), String> {
    let Some(catalog) = commands.catalog.get().and_then(Weak::upgrade) else { return Ok(()) };
    if !catalog.is_saga(&record.command.name) {
        return Ok(());
    }
    if record.limit.is_some_and(|limit| limit.most > 1) {
        return Err(
            "it is a saga, whose occurrences would overlap; give it a `concurrency` of 1".into()
        );
    }
    Ok(())
}

/// The state of the schedule after the transaction.
fn recurrence_of(
    record: &JobRecord,
    staged: &StagedSchedule,
    former: Option<&Former>,
) -> Result<Recurrence, String> {
    let (rule, times) = Rule::of(&staged.calendar)?;
    let after = start_of(&rule, &times, staged, former)?;
    let Some(former) = former else {
        let seed = catga_vocabulary::payload_hash(record.id.as_bytes());
        let current = Period { rule, after_ms: after.as_millis(), upto_ms: None };
        let settled = after.min(just_before(staged.now));
        return Ok(Recurrence::new(seed, vec![current], settled.as_millis(), staged.missed));
    };

    let settled = former.settled();
    let mut after_ms = after.max(settled).as_millis();
    let upto_ms = after_ms.min(former.changed_after(staged).as_millis());
    let mut periods = Vec::new();
    for mut period in former.schedule.periods.iter().cloned() {
        period.upto_ms = Some(period.upto_ms.map_or(upto_ms, |own| own.min(upto_ms)));
        if period.after(&period.rule.times()?, settled).is_some() {
            periods.push(period);
        }
    }
    // A handler may well set the same calendar again and again.
    if let Some(same) = periods.pop_if(|last| last.rule == rule && last.upto_ms == Some(after_ms)) {
        after_ms = same.after_ms;
    }
    periods.push(Period { rule, after_ms, upto_ms: None });
    if periods.len() > PERIODS_MAX {
        return Err(format!("it still has occurrences of {PERIODS_MAX} former calendars to run"));
    }
    Ok(Recurrence::new(former.schedule.seed, periods, settled.as_millis(), staged.missed))
}

/// The time after which the new `rule` applies.
fn start_of(
    rule: &Rule,
    times: &Times,
    staged: &StagedSchedule,
    former: Option<&Former>,
) -> Result<Timestamp, String> {
    if let Some(since) = staged.calendar.since {
        return Ok(just_before(since));
    }
    let present = former.map_or(just_before(staged.now), |former| former.changed_after(staged));
    let Some(first) = rule.first().filter(|first| *first <= present) else { return Ok(present) };

    // An ended schedule leaves no trace, so nothing tells whether `first` has run.
    let Some(former) = former else {
        return Err(format!(
            "its first occurrence, {first}, has passed; add `.since(tx.now())` to its calendar to leave out what has \
             passed, or `.since(first)` to run it"
        ));
    };
    let has_second_passed = times.after(first).is_some_and(|second| second <= present);
    Ok(if has_second_passed || first <= former.settled() { present } else { just_before(first) })
}

fn first_occurrence(schedule: &Recurrence, now: Timestamp) -> Result<Timestamp, String> {
    let first = schedule.occurrences()?.after(Timestamp::from_millis(schedule.settled_ms));
    let is_near =
        |first: &Timestamp| first.as_millis().saturating_sub(now.as_millis()) <= WAIT_MAX_MS;
    first.filter(is_near).ok_or_else(|| "it is not due within 100 years".to_owned())
}

/// Lets the due occurrence `former` go on in `record`, with its attempts.
fn carry_over(former: JobRecord, record: &mut JobRecord, schedule: &mut Recurrence) {
    if former.remote.is_some() {
        let next_command = std::mem::replace(&mut record.command, former.command);
        schedule.next_command = Some(Box::new(next_command));
        record.written_in = 0;
    }
    record.remote = former.remote;
    record.failures = former.failures;
    record.due = former.due;
    record.sent_at = former.sent_at;
}

impl Former {
    fn find(
        commands: &Commands,
        name: &str,
        sender: &JobOrigin<'_>,
    ) -> Result<Option<Self>, Fault> {
        let stored = sender.replaced.and_then(|replaced| replaced.schedules.get(name));
        let Some(stored) = stored else { return Ok(None) };
        let mut record: JobRecord = decode(&key(name), stored)?;
        let Some(schedule) = record.schedule.take() else { return Ok(None) };

        // An operator can make an occurrence due before its time, which takes it off the wall clock.
        let is_waiting = record.context.occurrence_ms > Now::of(commands).wall.as_millis()
            && record.due.is_some_and(|due| due.clock() == Clock::Wall);
        let stage = if sender.is_joined && sender.origin == record.id {
            Stage::Ending
        } else if is_waiting {
            Stage::Waiting
        } else {
            Stage::Due
        };
        Ok(Some(Self { record, schedule: *schedule, stage }))
    }

    /// The time up to which no new occurrence may arise.
    fn settled(&self) -> Timestamp {
        let is_waiting = self.stage == Stage::Waiting;
        let occurrence_ms = self.record.context.occurrence_ms;
        Timestamp::from_millis(if is_waiting { self.schedule.settled_ms } else { occurrence_ms })
    }

    /// The time after which the change takes effect. An occurrence that is late changes its schedule as if it were on
    /// time.
    fn changed_after(&self, staged: &StagedSchedule) -> Timestamp {
        if self.stage == Stage::Ending { self.settled() } else { just_before(staged.now) }
    }
}

fn invalid(command: &str, why: &str) -> Fault {
    Fault::invalid(format!("cannot schedule `{command}`: {why}"))
}
