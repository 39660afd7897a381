//! The task of one schedule: it waits for each *occurrence* (each time of the cron expression), and sends the
//! schedule's command.
//!
//! The task is a loop. Each round reads the schedule's record, and finds the first of these states that applies:
//!
//! | state | the task | and goes on when |
//! |---|---|---|
//! | restored from a backup, and not resumed | waits | an operator resumes the jobs |
//! | wall clock not confirmed | asks the other members | they confirm the clock |
//! | record out of date | commits the updated record | the effect has a verdict |
//! | paused, or not due | sleeps | the time comes, or the record or a pause changes |
//! | previous occurrence not ended | waits | its job has run or is a dead letter, and its saga has ended |
//! | due | commits the job and the advanced record as one effect | the effect has a verdict |
//! | stopped, since making the command crashes the process | raises a finding | never, in this task |
//!
//! # Catching up
//!
//! A schedule is behind after an outage, a pause, or an *edit*: a new release that changes the cron expression.
//!
//! Suppose an hourly schedule has fired at 1:00, no node runs until 4:30, and the release that starts then makes the
//! schedule daily. The hourly expression stays in effect for the time up to 4:30, so that the edit loses no occurrence.
//! `Missed` decides which of 2:00, 3:00 and 4:00 are sent. Only then does the record get the daily expression.

use std::future::pending;
use std::panic::{AssertUnwindSafe, catch_unwind};

use catga_vocabulary::{Fault, Timestamp, panic_message};

use super::cron::Cron;
use super::missed::{choose, is_kept, is_too_late};
use super::{CheckedSchedule, MakeCommand, ScheduleRecord, key};
use crate::base::race::unless;
use crate::base::supervisor::{Interrupted, Work, WorkKind};
use crate::command::Commands;
use crate::command::commit::Writes;
use crate::command::stored::{StoredCommand, StoredContext, read};
use crate::jobs::policy::StoredPolicy;
use crate::jobs::{self, JobRecord, JobRuntime};
use crate::sagas::SagaId;
use crate::scheduler::Scheduler;
use crate::scheduler::restore::RESUMED;
use crate::scheduler::stored_command::to_stored;
use crate::scheduler::time::{Clock, Now, Time};
use crate::{FindingCode, Pausable};

/// How far a record's `upto_ms` may be ahead of this node's wall clock. A record that is further ahead was written by a
/// wrong clock.
const AHEAD_MAX_MS: u64 = 3_600_000;

/// The change from the recorded expression of a schedule to the expression of this program. The two may be equal.
pub(super) struct Edit {
    /// The recorded expression, if it differs and still has occurrences from before the edit.
    pub(super) former: Option<Cron>,
    /// The wall time of the edit, as the record stores it.
    edited_ms: u64,
    /// The time from which the expression of this program applies: the time of the edit, but not later than now.
    pub(super) effective_at: Timestamp,
}

impl CheckedSchedule {
    /// Sends the command at each occurrence. Returns only with a fault of the journal, or if the command cannot be
    /// made. The caller then runs it again after a backoff.
    pub(in crate::jobs) async fn run(&self, jobs: &JobRuntime) -> Result<(), Fault> {
        let scheduler = &*jobs.scheduler;
        let commands = &scheduler.commands;
        let journal = scheduler.journal();
        let key = key(&self.name);
        let resumed = journal.watch_records(RESUMED);
        let work = commands.node.supervisor.work(WorkKind::Schedule, &self.name);
        // The first confirmed reading of the wall clock in this task.
        let mut started_ms = None;
        let changes = journal.watch_records(key.as_str());
        commands.pauses.notify_on_change(&changes);

        loop {
            let (offset, mut record) = ScheduleRecord::read(journal, &key).await?;
            if scheduler.holds(record.incarnation).await? {
                resumed.changed().await;
                continue;
            }
            let now = Now::of(commands);
            if !now.is_wall_confirmed {
                commands.clock.confirm_wall().await;
                continue;
            }

            let now_ms = now.wall.as_millis();
            let edit = self.edit_of(&record, *started_ms.get_or_insert(now_ms), now_ms);
            let mut writes = Writes::default();
            let is_updated = self.update_record(commands, &mut record, &edit, now_ms);
            if !is_updated {
                let cron = edit.former.as_ref().unwrap_or(&self.cron);
                let next = cron.after(Timestamp::from_millis(record.upto_ms));
                let sendable = self.wait_until_sendable(jobs, &work, &record, next);
                // A change of the record or of a pause ends the wait, since it may change what is due.
                let is_sendable = unless(changes.changed(), sendable).await.transpose()?;
                if is_sendable != Some(true) {
                    continue;
                }

                let until =
                    if edit.former.is_some() { edit.effective_at } else { Now::of(commands).wall };
                // The supervisor counts crashes per item, so use the same item, `()`, for all occurrences. With an item
                // for each occurrence the count would never grow, since each restart may attempt a different one.
                let _attempt = match work.begin(()) {
                    Ok(attempt) => attempt,
                    Err(crashed) => return self.stop(scheduler, &crashed).await,
                };
                self.fire(scheduler, cron, until, &mut record, &mut writes)?;
            }

            // A conflict is no error: the next round reads the record again.
            writes.append(record.writes(&key, offset));
            scheduler.commit(writes).await?;
            work.advanced();
            jobs.due_schedules.lock().remove(&self.name);
        }
    }

    /// Waits until the `next` occurrence can be sent. If an operator has requested an extra occurrence, it waits for
    /// that one instead.
    ///
    /// Returns false if it has only slept, and the caller must check the time again.
    async fn wait_until_sendable(
        &self,
        jobs: &JobRuntime,
        work: &Work,
        record: &ScheduleRecord,
        next: Option<Timestamp>,
    ) -> Result<bool, Fault> {
        let scheduler = &*jobs.scheduler;
        let commands = &*scheduler.commands;
        let pauses = &commands.pauses;
        let now = Now::of(commands);
        // An extra occurrence is due at once, even if the node that recorded the request has a clock that is ahead.
        let extra_ms = record.extra_ms.map(|ms| ms.min(now.wall.as_millis()));
        let due_ms = match extra_ms.or(next.map(Timestamp::as_millis)) {
            Some(ms) if !pauses.is_paused(Pausable::Schedule, &self.name) => ms,
            // Never due: the schedule is paused, or has no further occurrence.
            _ => u64::MAX,
        };
        let due = Time::new(Clock::Wall, due_ms);

        // Note whether the schedule is due, so that the health can report it if it stays due for long. That does not
        // apply while an operator has paused the command's jobs.
        let is_expected = now.has_reached(due) && !pauses.is_paused(Pausable::Sends, self.command);
        work.set_waiting(is_expected);
        if is_expected {
            jobs.due_schedules.lock().insert(self.name.clone(), due.ms);
        } else {
            jobs.due_schedules.lock().remove(&self.name);
        }

        if !now.has_reached(due) {
            due.wait(commands).await;
            return Ok(false);
        }
        self.wait_for_previous(scheduler, record).await?;
        // That wait may have been long, and the confirmation of the clock may have expired.
        commands.clock.confirm_wall().await;
        Ok(true)
    }

    /// Stops the schedule until the node restarts, because making its command keeps crashing the process. Never
    /// returns.
    async fn stop(&self, scheduler: &Scheduler, why: &Interrupted) -> Result<(), Fault> {
        let name = &self.name;
        let message = format!("schedule {name} is stopped: its command cannot be made: {why}");
        tracing::error!(schedule = name, %why, "a schedule is stopped");
        let finding = FindingCode::ScheduleSkipped.finding(message).with("schedule", name);
        scheduler.node.findings.raise(finding);
        pending().await
    }

    /// Waits until the previous occurrence has ended, since occurrences never overlap. Its job must have run or be a
    /// dead letter, and its saga must have ended.
    ///
    /// The exception is a dead letter whose attempts have crashed the process. It keeps blocking the schedule, since
    /// each further occurrence would crash the process again.
    async fn wait_for_previous(
        &self,
        scheduler: &Scheduler,
        record: &ScheduleRecord,
    ) -> Result<(), Fault> {
        let journal = scheduler.journal();
        let saga = SagaId::new(&record.command, &record.job, None);
        let job = jobs::key(&record.job);
        let watch = journal.watch_records(job.as_str());
        let blocks_schedule = |job: &JobRecord| !job.is_dead_letter() || job.failures.is_by_crash;
        while read(journal, &job).await?.is_some_and(|(_, job)| blocks_schedule(&job)) {
            watch.changed().await;
        }

        // The record of a saga exists only while the saga is open.
        let watch = journal.watch_records(saga.stream().as_str());
        if journal.record(saga.stream()).await?.is_some() {
            tracing::info!(schedule = self.name, %saga, "a schedule is due and waits for its former saga");
        }
        while journal.record(saga.stream()).await?.is_some() {
            watch.changed().await;
        }
        Ok(())
    }

    /// Adds the job of one occurrence to `writes`, and notes it in `record`.
    ///
    /// If an operator has requested an extra occurrence, that one is sent. Otherwise [`advance`](Self::advance) chooses
    /// among the occurrences of `cron` up to `until`, and may skip them all.
    fn fire(
        &self,
        scheduler: &Scheduler,
        cron: &Cron,
        until: Timestamp,
        record: &mut ScheduleRecord,
        writes: &mut Writes,
    ) -> Result<(), Fault> {
        let commands = &scheduler.commands;
        let now = Now::of(commands);
        let extra = record.extra_ms.take().map(Timestamp::from_millis);
        let Some(at) = extra.or_else(|| self.advance(commands, cron, until, record, now)) else {
            return Ok(());
        };

        // After a fault the record stays as it is, so the restarted task tries this occurrence again.
        let (command, or_else) = self.commands_at(at, commands)?;
        // The id of the job follows from the schedule and the time. The mark keeps an extra occurrence apart
        // from a regular one at the same time.
        let mark = if extra.is_some() { "/extra" } else { "" };
        let origin = format!("{}/{}{mark}", key(&self.name), at.as_millis());
        let mut job = JobRecord::new(commands, &origin, command, StoredContext::default());
        job.context.tenant.clone_from(&self.tenant);
        job.context.occurrence_ms = at.as_millis();
        job.or_else = or_else.map(Box::new);
        job.policy = StoredPolicy::of(&self.policy, now.wall);
        record.last_ms = Some(at.as_millis());
        record.job = job.id.clone();
        self.command.clone_into(&mut record.command);
        job.write(commands, &record.job, Some(now.ready()), writes);
        record.skipped = None;
        Ok(())
    }

    /// The command of the occurrence `at`, and its follow-up.
    fn commands_at(
        &self,
        at: Timestamp,
        commands: &Commands,
    ) -> Result<(StoredCommand, Option<StoredCommand>), Fault> {
        let command = command_at(&self.make, at, commands)?;
        let or_else = self.or_else.as_ref().map(|or_else| command_at(&or_else.make, at, commands));
        Ok((command, or_else.transpose()?))
    }

    /// Compares the expression in `record` with that of this program.
    ///
    /// If the record does not have the time of the edit yet, that time is `started_ms`: when this node began to run the
    /// schedule.
    fn edit_of(&self, record: &ScheduleRecord, started_ms: u64, now_ms: u64) -> Edit {
        let edited_ms = record.edited_ms.unwrap_or(now_ms.min(started_ms));
        let effective_at = Timestamp::from_millis(edited_ms.min(now_ms));
        let upto = Timestamp::from_millis(record.upto_ms);

        // A new record has an empty expression, which does not parse. So a new schedule has missed nothing.
        let mut former = None;
        if record.cron != self.cron.text
            && let Ok(recorded) = Cron::parse(&record.cron)
            && recorded.after(upto).is_some_and(|next| next <= effective_at)
        {
            former = Some(recorded);
        }
        Edit { former, edited_ms, effective_at }
    }

    /// Makes one change that `record` needs before the next occurrence can be chosen. Returns true if it has made one.
    fn update_record(
        &self,
        commands: &Commands,
        record: &mut ScheduleRecord,
        edit: &Edit,
        now_ms: u64,
    ) -> bool {
        let edited_ms = edit.former.is_some().then_some(edit.edited_ms);
        // Keep the start of a pause in the record (`held_ms`) until the schedule has caught up with the end of the
        // latest pause. A node remembers only the latest pause, so a second pause would otherwise hide the first.
        let sends_pause = commands.pauses.span_ms(Pausable::Sends, self.command);
        let is_behind_pause = record.upto_ms < sends_pause.end;
        let held_ms = is_behind_pause.then(|| record.held_ms.unwrap_or(sends_pause.start));

        if record.upto_ms > now_ms + AHEAD_MAX_MS {
            // A clock that was far ahead has written the record. Continue from now, or the schedule would send nothing
            // until the recorded time really comes.
            let recorded = Timestamp::from_millis(record.upto_ms);
            tracing::warn!(schedule = self.name, %recorded, "a schedule is ahead of this clock; it continues from now");
            record.upto_ms = now_ms;
        } else if record.cron != self.cron.text && edit.former.is_none() {
            // The schedule is new, or its former expression has no occurrence left.
            record.cron = self.cron.text.clone();
            record.upto_ms = edit.effective_at.as_millis().max(record.upto_ms);
            record.edited_ms = None;
        } else if record.edited_ms != edited_ms || record.held_ms != held_ms {
            record.edited_ms = edited_ms;
            record.held_ms = held_ms;
        } else {
            return false;
        }
        true
    }

    /// Chooses the occurrence to send next, among the unsent occurrences of `cron` up to `until`. Advances `record` to
    /// it, which skips any earlier ones.
    ///
    /// Returns the time of that occurrence, or `None` if nothing is due, or if the chosen occurrence is itself skipped.
    fn advance(
        &self,
        commands: &Commands,
        cron: &Cron,
        until: Timestamp,
        record: &mut ScheduleRecord,
        now: Now,
    ) -> Option<Timestamp> {
        let upto = Timestamp::from_millis(record.upto_ms);
        let latest_pause = commands.pauses.span_ms(Pausable::Sends, self.command);
        let sends_pause = record.held_ms.unwrap_or(latest_pause.start)..latest_pause.end;
        let schedule_pause = commands.pauses.span_ms(Pausable::Schedule, &self.name);
        // An occurrence is not merely delayed if the schedule itself was paused at its time.
        let delayed = [
            sends_pause.start..sends_pause.end.min(schedule_pause.start),
            sends_pause.start.max(schedule_pause.end)..sends_pause.end,
        ];

        let at = choose(self.missed, |time| cron.after(time), upto, until, &delayed)?;
        record.upto_ms = at.as_millis();
        let is_delayed = delayed.iter().any(|span| span.contains(&at.as_millis()));

        // True if the expression was edited while the schedule was paused, and the new expression has a due occurrence
        // by now. `at`, which comes from the former expression, is then not the latest occurrence. So it is sent only
        // if `is_kept` accepts it.
        let is_overtaken = record.edited_ms.is_some_and(|ms| schedule_pause.contains(&ms))
            && self.cron.after(until).is_some_and(|next| next <= now.wall);
        let is_skipped = is_too_late(self.missed, at, now.wall)
            || (is_overtaken && !is_kept(self.missed, is_delayed));
        if let Some(from) = cron.after(upto)
            && (is_skipped || from != at)
        {
            tracing::warn!(schedule = self.name, %from, "a schedule skips missed occurrences");
        }
        (!is_skipped).then_some(at)
    }
}

/// Calls the program's function that makes a command for the occurrence `at`, and checks the result.
fn command_at(
    make: &MakeCommand,
    at: Timestamp,
    commands: &Commands,
) -> Result<StoredCommand, Fault> {
    let made = catch_unwind(AssertUnwindSafe(|| make(at))).map_err(|panic| {
        Fault::internal(format!("making its command panicked: {}", panic_message(&*panic)))
    });
    // The outer error is a panic. The inner one says that the command cannot be encoded.
    let command = made??;
    to_stored(commands, &command).map_err(Fault::internal)
}
