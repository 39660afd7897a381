use catga_core::{Fault, FaultCode, Timestamp};
use serde::Serialize;

use super::{PREFIX, ScheduleRecord, key};
use crate::Pausable;
use crate::command::commit::Writes;
use crate::scheduler::Scheduler;
use crate::scheduler::conflicts::Conflicts;
use crate::scheduler::listing::{RecordScan, ScannedRecord};
use crate::sends::SendRuntime;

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
    /// The next occurrence, which during a pause is the next one from now; none if this node does not have the schedule.
    pub next: Option<Timestamp>,
}

/// The recorded schedules, for operators.
pub(crate) struct Schedules<'a>(pub(crate) &'a SendRuntime);

impl Schedules<'_> {
    pub(crate) async fn list(&self) -> Result<Vec<ScheduleStatus>, Fault> {
        let mut scan = RecordScan::new(self.0.scheduler.node.current_journal().await?, PREFIX, "");
        let mut all = Vec::new();
        while let Some(ScannedRecord { name, record, .. }) = scan.next::<ScheduleRecord>().await? {
            let own = self.0.schedules.iter().find(|schedule| schedule.name == name);
            let pauses = &self.0.scheduler.commands.pauses;
            let is_paused = pauses.is_paused(Pausable::Schedule, &name)
                || pauses.is_paused(Pausable::Sends, &record.command);
            let from_ms =
                if is_paused { self.0.scheduler.node.host.wall_ms() } else { record.upto_ms };
            let next = own.and_then(|own| own.cron.after(Timestamp::from_millis(from_ms)));
            let last = record.last_ms.map(Timestamp::from_millis);
            all.push(ScheduleStatus { name, cron: record.cron, last, next });
        }
        Ok(all)
    }

    pub(crate) async fn request_extra(&self, name: &str) -> Result<(), Fault> {
        let Scheduler { node, commands, .. } = &*self.0.scheduler;
        let mut conflicts = Conflicts::default();
        loop {
            let journal = node.current_journal().await?;
            let (offset, mut record) = ScheduleRecord::read(journal, &key(name)).await?;
            let own = self.0.schedules.iter().find(|schedule| schedule.name == name);
            let command = own.map_or(record.command.as_str(), |own| own.command);
            commands.pauses.check_unpaused(Pausable::Sends, command)?;
            record.extra_ms.get_or_insert(node.host.wall_ms());
            let writes = record.writes(&key(name), offset);
            if !conflicts.must_repeat(commands.request_writes(writes).await)? {
                return Ok(());
            }
        }
    }

    pub(crate) async fn remove(&self, name: &str) -> Result<(), Fault> {
        if self.0.schedules.iter().any(|schedule| schedule.name == name) {
            let message =
                format!("cannot remove schedule {name}: remove it from the program first");
            return Err(Fault::new(FaultCode::WrongState, message).of_call());
        }
        if self.0.scheduler.node.current_journal().await?.record(&key(name)).await?.is_none() {
            return Err(
                Fault::new(FaultCode::NotFound, format!("there is no schedule {name}")).of_call()
            );
        }
        let mut writes = Writes::default();
        writes.delete(key(name));
        self.0.scheduler.commands.request_writes(writes).await
    }
}
