use std::future::pending;
use std::panic::{AssertUnwindSafe, catch_unwind};

use catga_core::{Fault, Timestamp, panic_message};
use catga_host::BoxFuture;

use super::cron::Cron;
use super::{CheckedSchedule, LATE_MAX_MS, Missed, ScheduleRecord, key};
use crate::base::context::Feature;
use crate::base::error_texts::shortened;
use crate::base::race::unless;
use crate::base::supervisor::{Interrupted, Work, WorkKind};
use crate::command::Commands;
use crate::command::commit::Writes;
use crate::command::stored::{StoredCommand, StoredContext, read};
use crate::sagas::SagaId;
use crate::scheduler::Scheduler;
use crate::scheduler::restore::RESUMED;
use crate::scheduler::stored_command::to_stored;
use crate::scheduler::time::{Clock, Now, Time};
use crate::sends;
use crate::sends::{SendRecord, SendRuntime};
use crate::{FindingCode, Pausable};

const LOG_TARGET: &str = "catga_runtime::jobs::schedule::firing";

const MISSED_MAX: usize = 100;

/// A record more than this ahead of the leader's clock was written by a wrong clock.
const AHEAD_MAX_MS: u64 = 3_600_000;

impl CheckedSchedule {
    pub(super) fn run_boxed<'a>(
        &'a self,
        sends: &'a SendRuntime,
    ) -> BoxFuture<'a, Result<(), Fault>> {
        Box::pin(self.run(sends))
    }

    /// Sends the command at each occurrence, until the journal fails. The send and the record are one effect.
    async fn run(&self, sends: &SendRuntime) -> Result<(), Fault> {
        let scheduler = &*sends.scheduler;
        let commands = &scheduler.commands;
        let journal = scheduler.journal();
        let key = key(&self.name);
        let resumed = journal.watch_records(RESUMED);
        let work = commands.node.supervisor.work(WorkKind::Schedule, &self.name);
        let mut started = None;
        let changes = journal.watch_records(key.as_str());
        commands.pauses.report_to(&changes);
        commands.node.activated(Feature::Jobs).await;
        loop {
            let (offset, mut record) = ScheduleRecord::read(journal, &key).await?;
            if scheduler.holds(record.incarnation).await? {
                resumed.changed().await;
                continue;
            }
            let now = Now::of(commands);
            let mut writes = Writes::default();
            if !now.is_wall_confirmed {
                commands.clock.confirm_wall().await;
                continue;
            }
            let now_ms = now.wall.as_millis();
            // A recorded expression holds until this one takes effect, so that an edit loses no occurrence.
            let edited_ms = record.edited_ms.unwrap_or(now_ms.min(*started.get_or_insert(now_ms)));
            let [upto, edited] =
                [record.upto_ms, edited_ms.min(now_ms)].map(Timestamp::from_millis);
            let former =
                (record.cron != self.cron.text).then(|| Cron::parse(&record.cron).ok()).flatten();
            let former = former.filter(|cron| cron.after(upto).is_some_and(|next| next <= edited));
            let edited_ms = former.is_some().then_some(edited_ms);
            let held = commands.pauses.span_ms(Pausable::Sends, self.command);
            let held_ms = (record.upto_ms < held.end).then(|| record.held_ms.unwrap_or(held.start));
            if record.upto_ms > now_ms + AHEAD_MAX_MS {
                let recorded = Timestamp::from_millis(record.upto_ms);
                tracing::warn!(target: LOG_TARGET, schedule = self.name, %recorded, "a schedule is ahead of this clock; it continues from now");
                record.upto_ms = now_ms;
            } else if record.cron != self.cron.text && former.is_none() {
                (record.cron, record.upto_ms, record.edited_ms) =
                    (self.cron.text.clone(), edited.max(upto).as_millis(), None);
            } else if (record.edited_ms, record.held_ms) != (edited_ms, held_ms) {
                (record.edited_ms, record.held_ms) = (edited_ms, held_ms);
            } else {
                let cron = former.as_ref().unwrap_or(&self.cron);
                let turn = self.wait_for_turn(sends, &work, &record, cron.after(upto));
                if unless(changes.changed(), turn).await.transpose()? != Some(true) {
                    continue;
                }
                let until = if former.is_some() { edited } else { Now::of(commands).wall };
                // All occurrences are one item, since each start has another one.
                let _attempt = match work.begin(()) {
                    Ok(attempt) => attempt,
                    Err(crashed) => return self.stop(scheduler, &crashed).await,
                };
                self.fire(scheduler, (cron, until), &mut record, &mut writes)?;
            }
            writes.append(record.writes(&key, offset));
            scheduler.commit(writes).await?;
            work.advanced();
            sends.due_schedules.lock().remove(&self.name);
        }
    }

    /// Waits until an extra occurrence or the `next` one can be sent. False if the time must be checked again.
    async fn wait_for_turn(
        &self,
        sends: &SendRuntime,
        work: &Work,
        record: &ScheduleRecord,
        next: Option<Timestamp>,
    ) -> Result<bool, Fault> {
        let scheduler = &*sends.scheduler;
        let commands @ Commands { pauses, .. } = &*scheduler.commands;
        let now = Now::of(commands);
        // The node of the operator may have a faster clock.
        let extra = record.extra_ms.map(|ms| ms.min(now.wall.as_millis()));
        let next = extra.or(next.map(Timestamp::as_millis));
        let next = next.filter(|_| !pauses.is_paused(Pausable::Schedule, &self.name));
        let next = Time::new(Clock::Wall, next.unwrap_or(u64::MAX));
        let is_awaited = now.has_reached(next) && !pauses.is_paused(Pausable::Sends, self.command);
        work.set_waiting(is_awaited);
        match is_awaited {
            true => sends.due_schedules.lock().insert(self.name.clone(), next.ms),
            false => sends.due_schedules.lock().remove(&self.name),
        };
        if !now.has_reached(next) {
            next.wait(commands).await;
            return Ok(false);
        }
        self.wait_for_former(scheduler, record).await?;
        commands.clock.confirm_wall().await;
        Ok(true)
    }

    /// Stops a schedule until the next start, since making its command ends the process.
    async fn stop(&self, scheduler: &Scheduler, why: &Interrupted) -> Result<(), Fault> {
        let name = &self.name;
        let message =
            format!("schedule {name} skips all occurrences: its command cannot be made: {why}");
        tracing::error!(target: LOG_TARGET, schedule = name, %why, "a schedule is stopped");
        let finding = FindingCode::ScheduleSkipped.finding(message).with("schedule", name);
        scheduler.node.findings.raise(finding);
        pending().await
    }

    /// Waits until the former occurrence has run or is a dead letter, and until its saga has ended. A dead letter that
    /// has ended the process holds the schedule, since each occurrence would do so again.
    async fn wait_for_former(
        &self,
        scheduler: &Scheduler,
        record: &ScheduleRecord,
    ) -> Result<(), Fault> {
        let journal = scheduler.journal();
        let saga = SagaId::new(&record.command, &record.send, None);
        let send = sends::key(&record.send);
        let watch = journal.watch_records(send.as_str());
        while read::<SendRecord>(journal, &send)
            .await?
            .is_some_and(|(_, send)| !send.is_dead_letter() || send.failures.is_by_crash)
        {
            watch.changed().await;
        }
        let watch = journal.watch_records(saga.stream().as_str());
        if journal.record(saga.stream()).await?.is_some() {
            tracing::info!(target: LOG_TARGET, schedule = self.name, %saga, "a schedule is due and waits for its former saga");
        }
        while journal.record(saga.stream()).await?.is_some() {
            watch.changed().await;
        }
        Ok(())
    }

    /// Moves the record past the next occurrence of `cron` up to `until`, and returns it unless it is skipped.
    fn advance(
        &self,
        Commands { pauses, .. }: &Commands,
        (cron, until): (&Cron, Timestamp),
        record: &mut ScheduleRecord,
        now: Now,
    ) -> Option<Timestamp> {
        let upto = Timestamp::from_millis(record.upto_ms);
        // A pause of the sends loses none.
        let held = pauses.span_ms(Pausable::Sends, self.command);
        let held = record.held_ms.unwrap_or(held.start)..held.end;
        let own_pause = pauses.span_ms(Pausable::Schedule, &self.name);
        let is_kept = |ms| match self.missed {
            Missed::One => held.contains(&ms) && !own_pause.contains(&ms),
            missed => missed == Missed::All,
        };
        let due = cron.last_between(upto, until, MISSED_MAX);
        let at = *due.iter().find(|at| is_kept(at.as_millis())).or(due.last())?;
        record.upto_ms = at.as_millis();
        // After an edit during a pause, the latest occurrence may be one of the new expression.
        let is_overtaken = record.edited_ms.is_some_and(|ms| own_pause.contains(&ms))
            && self.cron.after(until).is_some_and(|next| next <= now.wall);
        let is_late =
            self.missed == Missed::None && now.wall.as_millis() > at.as_millis() + LATE_MAX_MS;
        let is_skipped = is_late || (is_overtaken && !is_kept(at.as_millis()));
        if let Some(from) = cron.after(upto).filter(|first| is_skipped || *first != at) {
            tracing::warn!(target: LOG_TARGET, schedule = self.name, %from, "a schedule skips missed occurrences");
        }
        (!is_skipped).then_some(at)
    }

    /// Sends the command of an extra occurrence, or else of the next one.
    fn fire(
        &self,
        scheduler: &Scheduler,
        (cron, until): (&Cron, Timestamp),
        record: &mut ScheduleRecord,
        writes: &mut Writes,
    ) -> Result<(), Fault> {
        let commands = &scheduler.commands;
        let now = Now::of(commands);
        let extra = record.extra_ms.take().map(Timestamp::from_millis);
        let Some(at) = extra.or_else(|| self.advance(commands, (cron, until), record, now)) else {
            return Ok(());
        };
        match self.command_at(at, commands) {
            Ok(command) => {
                let mark = if extra.is_some() { "/extra" } else { "" };
                let origin = format!("{}/{}{mark}", key(&self.name), at.as_millis());
                let send = SendRecord::new(commands, &origin, command, StoredContext::default());
                (record.last_ms, record.send) = (Some(at.as_millis()), send.id.clone());
                self.command.clone_into(&mut record.command);
                send.write(commands, &record.send, Some(now.ready()), writes);
                record.skipped = None;
            }
            // It is tried again until the next occurrence is due.
            Err(fault) if cron.after(at).is_none_or(|next| next > now.wall) => return Err(fault),
            Err(error) => {
                tracing::error!(target: LOG_TARGET, schedule = self.name, %at, %error, "a schedule skips an occurrence: its command cannot be made");
                let name = &self.name;
                let message =
                    format!("schedule {name} has skipped {at}; send its command by hand: {error}");
                record.skipped = Some(shortened(&message));
            }
        }
        Ok(())
    }

    fn command_at(&self, at: Timestamp, commands: &Commands) -> Result<StoredCommand, Fault> {
        let made = catch_unwind(AssertUnwindSafe(|| (self.make)(at))).map_err(|panic| {
            Fault::internal(format!("making its command panicked: {}", panic_message(&*panic)))
        });
        to_stored(commands, &made??).map_err(Fault::internal)
    }
}
