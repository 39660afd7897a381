//! Reports an occurrence that does not succeed, since no caller gets its answer.

use catga_core::Fault;

use super::{ScheduleRecord, key};
use crate::Finding;
use crate::command::stored::read;
use crate::jobs::agenda::Agenda;

/// A send or a saga of a schedule.
pub(crate) struct Occurrence<'a> {
    agenda: &'a Agenda,
    schedule: &'a str,
    command: &'static str,
    id: String,
}

impl<'a> Occurrence<'a> {
    /// Finds the occurrence by the name of its send or the key of its saga, which must not have ended.
    pub(crate) async fn find(
        agenda: &'a Agenda,
        command: &str,
        id: &str,
    ) -> Result<Option<Self>, Fault> {
        for it in agenda.schedules.iter().filter(|it| it.command == command) {
            let record =
                read::<ScheduleRecord>(&*agenda.commands.node.journal, &key(&it.name)).await?;
            if let Some((_, record)) = record.filter(|(_, record)| record.send == id) {
                return Ok(Some(Self {
                    agenda,
                    schedule: &it.name,
                    command: it.command,
                    id: record.send,
                }));
            }
        }
        Ok(None)
    }

    /// Begins or ends the finding. It only names the `place` of the error, which may have personal data.
    pub(crate) fn answered(self, is_success: bool, place: &str) {
        let Self { agenda, schedule, command, id } = self;
        let rejected = &mut agenda.warnings().rejected_schedules;
        if is_success {
            rejected.remove(schedule);
            return;
        }
        let message = format!(
            "the last occurrence of schedule {schedule} has not succeeded: see {place} for `{command}` {id}"
        );
        let finding = Finding::new("schedule-rejected", message).with("schedule", schedule);
        rejected.insert(schedule.to_owned(), finding);
    }
}
