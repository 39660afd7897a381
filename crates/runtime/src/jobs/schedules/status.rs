//! What operators can do with schedules: list them, fire one now, and remove the record of a schedule that the program
//! no longer has.

use catga_vocabulary::{Fault, FaultCode, Timestamp};
use serde::Serialize;

use super::{CheckedSchedule, PREFIX, ScheduleRecord, key};
use crate::Pausable;
use crate::command::commit::Writes;
use crate::jobs::JobRuntime;
use crate::scheduler::Scheduler;
use crate::scheduler::conflicts::Conflicts;
use crate::scheduler::listing::{RecordScan, ScannedRecord};

/// A schedule that a leader has recorded.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct ScheduleStatus {
    /// Its name.
    pub name: String,
    /// Its cron expression and time zone.
    pub cron: String,
    /// The last occurrence that was sent.
    pub last: Option<Timestamp>,
    /// The next occurrence. During a pause it is the next one in the future, not the first one that was missed. It is
    /// `None` if the program on this node does not have the schedule.
    pub next: Option<Timestamp>,
}

/// The recorded schedules, for operators.
pub(crate) struct Schedules<'a>(pub(crate) &'a JobRuntime);

impl Schedules<'_> {
    /// Lists all schedules that have a record, including those that this program does not have.
    pub(crate) async fn list(&self) -> Result<Vec<ScheduleStatus>, Fault> {
        let Scheduler { node, commands, .. } = &*self.0.scheduler;
        let mut scan = RecordScan::new(node.current_journal().await?, PREFIX, "");
        let mut all = Vec::new();
        while let Some(ScannedRecord { name, record, .. }) = scan.next::<ScheduleRecord>().await? {
            let is_paused = commands.pauses.is_paused(Pausable::Schedule, &name)
                || commands.pauses.is_paused(Pausable::Sends, &record.command);
            let from_ms = if is_paused { node.host.wall_ms() } else { record.upto_ms };
            let from = Timestamp::from_millis(from_ms);
            let next = self.declared(&name).and_then(|schedule| schedule.cron.after(from));
            let last = record.last_ms.map(Timestamp::from_millis);
            all.push(ScheduleStatus { name, cron: record.cron, last, next });
        }
        Ok(all)
    }

    /// Asks the task of the schedule `name` to send one extra occurrence now. Fails if its command's jobs are paused.
    ///
    /// Several requests before that occurrence is sent count as one.
    pub(crate) async fn request_extra(&self, name: &str) -> Result<(), Fault> {
        let Scheduler { node, commands, .. } = &*self.0.scheduler;
        let mut conflicts = Conflicts::default();
        loop {
            let journal = node.current_journal().await?;
            let (offset, mut record) = ScheduleRecord::read(journal, &key(name)).await?;
            let command =
                self.declared(name).map_or(record.command.as_str(), |schedule| schedule.command);
            commands.pauses.check_unpaused(Pausable::Sends, command)?;

            record.extra_ms.get_or_insert(node.host.wall_ms());
            let writes = record.writes(&key(name), offset);
            if !conflicts.must_repeat(commands.request_writes(writes).await)? {
                return Ok(());
            }
        }
    }

    /// Removes the record of the schedule `name`. Fails if this program still has the schedule, whose task would write
    /// the record again.
    pub(crate) async fn remove(&self, name: &str) -> Result<(), Fault> {
        let Scheduler { node, commands, .. } = &*self.0.scheduler;
        if self.declared(name).is_some() {
            let message =
                format!("cannot remove schedule {name}: remove it from the program first");
            return Err(Fault::new(FaultCode::WrongState, message).of_call());
        }
        if node.current_journal().await?.record(&key(name)).await?.is_none() {
            let message = format!("there is no schedule {name}");
            return Err(Fault::new(FaultCode::NotFound, message).of_call());
        }

        let mut writes = Writes::default();
        writes.delete(key(name));
        commands.request_writes(writes).await
    }

    /// The schedule `name`, if the program on this node declares it.
    fn declared(&self, name: &str) -> Option<&CheckedSchedule> {
        self.0.schedules.iter().find(|schedule| schedule.name == name)
    }
}
