//! Finds the schedule that has made a job or a saga. A schedule makes one job for each *occurrence*: each time of its
//! cron expression.
//!
//! This serves two purposes. A pause of a schedule also pauses the job of its last occurrence. And an occurrence
//! whose saga does not succeed raises a finding about its schedule, since no caller gets its answer.

use catga_vocabulary::Fault;

use super::{CheckedSchedule, ScheduleRecord, key};
use crate::Pausable;
use crate::base::supervisor::WorkKind;
use crate::command::stored::read;
use crate::jobs::JobRuntime;
use crate::scheduler::Scheduler;

/// The latest occurrence of a schedule, while its job or its saga has not ended.
pub(crate) struct Occurrence<'a> {
    scheduler: &'a Scheduler,
    schedule: &'a CheckedSchedule,
    /// The id of the occurrence's job, which is also the key of its saga.
    id: String,
}

impl<'a> Occurrence<'a> {
    /// Finds the occurrence whose job has the name `id`, or whose saga has the key `id`. Returns `None` if no schedule
    /// has made that job.
    ///
    /// Call this only before the job or the saga has ended. Afterwards the schedule may make its next occurrence, and
    /// it remembers only the latest one.
    pub(crate) async fn find(
        jobs: &'a JobRuntime,
        command: &str,
        id: &str,
    ) -> Result<Option<Self>, Fault> {
        let scheduler = &*jobs.scheduler;
        for schedule in jobs.schedules.iter().filter(|schedule| schedule.command == command) {
            let found = read::<ScheduleRecord>(scheduler.journal(), &key(&schedule.name)).await?;
            if let Some((_, record)) = found
                && record.job == id
            {
                return Ok(Some(Self { scheduler, schedule, id: record.job }));
            }
        }
        Ok(None)
    }

    /// The wall time since which the job `id` is paused, or `None` if it is not paused.
    ///
    /// A job is paused if an operator has paused all jobs of its `command`, or the schedule that has made it. If both
    /// are paused, the earlier time counts.
    pub(crate) async fn paused_since_ms(
        jobs: &'a JobRuntime,
        command: &str,
        id: &str,
    ) -> Result<Option<u64>, Fault> {
        let pauses = &jobs.scheduler.commands.pauses;
        if !pauses.has_any() {
            return Ok(None);
        }

        let occurrence = Self::find(jobs, command, id).await?;
        let record = &pauses.known.lock().record;
        let of_schedule = occurrence
            .and_then(|occurrence| record.since_ms(Pausable::Schedule, occurrence.schedule()));
        let of_command = record.since_ms(Pausable::Sends, command);
        Ok(of_schedule.into_iter().chain(of_command).min())
    }

    /// The name of the schedule.
    pub(crate) fn schedule(&self) -> &str {
        &self.schedule.name
    }

    /// Records whether the occurrence's saga has succeeded. A failure raises the finding `schedule-rejected`, and a
    /// success clears it.
    ///
    /// The finding does not quote the error, which may have personal data.
    pub(crate) async fn answered(self, is_success: bool) {
        let CheckedSchedule { name: schedule, command, .. } = self.schedule;
        let id = &self.id;
        let rejected = (!is_success).then(|| format!(
            "the last occurrence of schedule {schedule} has not succeeded: see `sagas show` for `{command}` {id}"
        ));
        let work = self.scheduler.node.supervisor.work(WorkKind::Schedule, schedule);
        self.scheduler.retrying(&work, || self.record_rejection(rejected.as_ref())).await;
    }

    /// Sets or clears the message `rejected` in the record of the schedule.
    async fn record_rejection(&self, rejected: Option<&String>) -> Result<(), Fault> {
        let scheduler = self.scheduler;
        let key = key(&self.schedule.name);
        // Repeated after a conflict. There is nothing to do if the schedule was removed, or has this message already.
        while let Some((offset, record)) = read::<ScheduleRecord>(scheduler.journal(), &key).await?
            && record.rejected.as_ref() != rejected
        {
            let writes =
                ScheduleRecord { rejected: rejected.cloned(), ..record }.writes(&key, Some(offset));
            if scheduler.commit(writes).await?.is_some() {
                break;
            }
        }
        Ok(())
    }
}
