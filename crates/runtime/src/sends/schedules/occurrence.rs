//! Reports an occurrence that does not succeed, since no caller gets its answer.

use catga_core::Fault;

use super::{CheckedSchedule, ScheduleRecord, key};
use crate::Pausable;
use crate::base::supervisor::WorkKind;
use crate::command::stored::read;
use crate::scheduler::Scheduler;
use crate::sends::SendRuntime;

/// A send or a saga of a schedule.
pub(crate) struct Occurrence<'a> {
    scheduler: &'a Scheduler,
    schedule: &'a CheckedSchedule,
    id: String,
}

impl<'a> Occurrence<'a> {
    /// Finds the occurrence by the name of its send or the key of its saga, which must not have ended.
    pub(crate) async fn find(
        sends: &'a SendRuntime,
        command: &str,
        id: &str,
    ) -> Result<Option<Self>, Fault> {
        let scheduler = &*sends.scheduler;
        for it in sends.schedules.iter().filter(|it| it.command == command) {
            let record = read::<ScheduleRecord>(scheduler.journal(), &key(&it.name)).await?;
            if let Some((_, record)) = record.filter(|(_, record)| record.send == id) {
                return Ok(Some(Self { scheduler, schedule: it, id: record.send }));
            }
        }
        Ok(None)
    }

    /// Since when the send `id` waits for a pause of its command or of its schedule.
    pub(crate) async fn paused_since_ms(
        sends: &'a SendRuntime,
        command: &str,
        id: &str,
    ) -> Result<Option<u64>, Fault> {
        let pauses = &sends.scheduler.commands.pauses;
        if !pauses.has_any() {
            return Ok(None);
        }
        let found = Self::find(sends, command, id).await?;
        let record = &pauses.record.lock().1;
        let of_schedule = found.and_then(|it| record.since_ms(Pausable::Schedule, it.schedule()));
        Ok(of_schedule.into_iter().chain(record.since_ms(Pausable::Sends, command)).min())
    }

    pub(crate) fn schedule(&self) -> &str {
        &self.schedule.name
    }

    /// Begins or ends the finding. It only names the `place` of the error, which may have personal data.
    pub(crate) async fn answered(self, is_success: bool, place: &str) {
        let CheckedSchedule { name: schedule, command, .. } = self.schedule;
        let id = &self.id;
        let rejected = (!is_success).then(|| format!(
            "the last occurrence of schedule {schedule} has not succeeded: see {place} for `{command}` {id}"
        ));
        let work = self.scheduler.node.supervisor.work(WorkKind::Schedule, schedule);
        self.scheduler.retrying(&work, || self.record(rejected.as_ref())).await;
    }

    async fn record(&self, rejected: Option<&String>) -> Result<(), Fault> {
        let scheduler = self.scheduler;
        let key = key(&self.schedule.name);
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
