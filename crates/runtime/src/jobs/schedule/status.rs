use catga_core::{Fault, FaultCode, Timestamp};
use serde::Serialize;

use super::{PREFIX, ScheduleRecord, key};
use crate::Node;
use crate::command::commit::Writes;
use crate::jobs::agenda::listing::{RecordScan, ScannedRecord};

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
    /// The next occurrence; none if this node does not have the schedule.
    pub next: Option<Timestamp>,
}

impl Node {
    /// Lists the schedules.
    ///
    /// ```
    /// # async fn example(node: catga::Node) -> Result<(), catga::Fault> {
    /// for schedule in node.schedules().await?.iter().filter(|schedule| schedule.next.is_none()) {
    ///     node.remove_schedule(&schedule.name).await?;
    /// }
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// When the journal cannot be read.
    pub async fn schedules(&self) -> Result<Vec<ScheduleStatus>, Fault> {
        let mut scan = RecordScan::new(self.0.current_journal().await?, PREFIX, "");
        let mut all = Vec::new();
        while let Some(ScannedRecord { name, record, .. }) = scan.next::<ScheduleRecord>().await? {
            let own = self.0.agenda.schedules.iter().find(|schedule| schedule.name == name);
            let next = own.and_then(|own| own.cron.after(Timestamp::from_millis(record.upto_ms)));
            let last = record.last_ms.map(Timestamp::from_millis);
            all.push(ScheduleStatus { name, cron: record.cron, last, next });
        }
        Ok(all)
    }

    /// Removes the record of a schedule that the program does not have any more.
    ///
    /// # Errors
    /// `not-found`, or `wrong-state` if this node has the schedule.
    pub async fn remove_schedule(&self, name: &str) -> Result<(), Fault> {
        if self.0.agenda.schedules.iter().any(|schedule| schedule.name == name) {
            let message =
                format!("cannot remove schedule {name}: remove it from the program first");
            return Err(Fault::new(FaultCode::WrongState, message));
        }
        if self.0.current_journal().await?.record(&key(name)).await?.is_none() {
            return Err(Fault::new(FaultCode::NotFound, format!("there is no schedule {name}")));
        }
        let mut writes = Writes::default();
        writes.delete(key(name));
        self.0.committer.request_writes(writes).await
    }
}
