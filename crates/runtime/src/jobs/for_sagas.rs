//! Implements [`JobPort`], through which sagas make jobs, look for pending ones, and report their answers to the
//! schedules that began them.
//!
//! A job can begin a saga, so the module `jobs` imports `sagas`. With this trait, `sagas` need not import `jobs` in
//! turn.

use catga_host::BoxFuture;
use catga_vocabulary::Fault;

use super::schedules::Occurrence;
use super::{JobRecord, JobRuntime, PREFIX};
use crate::command::commit::Writes;
use crate::command::stored::{StoredCommand, StoredContext};
use crate::sagas::job_port::{JobPort, ReportAnswer};
use crate::scheduler::listing::RecordScan;
use crate::scheduler::time::Time;

impl JobPort for JobRuntime {
    fn send(
        &self,
        saga: &str,
        origin: &str,
        command: StoredCommand,
        context: StoredContext,
        due: Time,
        writes: &mut Writes,
    ) {
        let commands = &self.scheduler.commands;
        let mut job = JobRecord::new(commands, origin, command, context);
        job.compensated_saga = Some(saga.to_owned());
        let name = job.id.clone();
        job.write(commands, &name, Some(due), writes);
    }

    fn will_begin<'a>(
        &'a self,
        command: &'a str,
        key: &'a str,
    ) -> BoxFuture<'a, Result<bool, Fault>> {
        Box::pin(async move {
            let journal = self.scheduler.node.current_journal().await?;
            let mut scan = RecordScan::new(journal, PREFIX, "");
            while let Some(job) = scan.next::<JobRecord>().await? {
                if job.record.begins_saga(command, key) {
                    return Ok(true);
                }
            }
            Ok(false)
        })
    }

    fn has_schedule(&self, command: &str) -> bool {
        self.schedules.iter().any(|schedule| schedule.command == command)
    }

    fn find_schedule<'a>(
        &'a self,
        command: &'a str,
        key: &'a str,
    ) -> BoxFuture<'a, Result<Option<ReportAnswer<'a>>, Fault>> {
        Box::pin(async move {
            let Some(occurrence) = Occurrence::find(self, command, key).await? else {
                return Ok(None);
            };
            let report: ReportAnswer<'a> =
                Box::new(|is_success| Box::pin(occurrence.answered(is_success)));
            Ok(Some(report))
        })
    }
}
