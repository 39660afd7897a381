//! Lists the open jobs (sagas and sends) of a journal, and marks or ends those that the move of a module selects. A
//! *marked* job is reserved for the module's new application, and does not run until it is unmarked.

use catga_vocabulary::{Fault, FaultCode};
use futures_util::StreamExt;

use crate::command::Commands;
use crate::jobs;
use crate::jobs::SendRecord;
use crate::sagas;
use crate::sagas::SagaRecord;
use crate::scheduler::conflicts::Conflicts;
use crate::scheduler::listing::{RecordScan, ScannedRecord};
use crate::scheduler::restore::{HANDED_OVER, Move};
use crate::scheduler::{Scheduler, Tasks};

/// How many jobs are changed concurrently.
const BATCH: usize = 64;

/// A report lists at most this many send names.
const LISTED_MAX: usize = 100;

/// A saga that has not ended, or a send that has not run.
pub(super) struct OpenJob {
    /// The key of the job's record, without `sagas::PREFIX` or `jobs::PREFIX`.
    name: String,
    command: String,
    is_saga: bool,
    /// True for a send whose name the program has chosen.
    is_named: bool,
    /// The incarnation of the journal that may run the job, or [`HANDED_OVER`] if the job is marked.
    pub(super) incarnation: u64,
}

/// A snapshot of all open jobs of a journal.
pub(super) struct OpenJobs(Vec<OpenJob>);

impl OpenJob {
    /// True if a move has marked this job for the new application. Such a job does not run in this journal.
    pub(super) fn is_marked(&self) -> bool {
        self.incarnation == HANDED_OVER
    }

    /// True if this program can neither run the job nor pass it on to an imported application.
    pub(super) fn is_foreign(&self, scheduler: &Scheduler) -> bool {
        if self.is_saga {
            !scheduler.catalog.is_saga(&self.command)
        } else {
            scheduler.catalog.get(&self.command).is_err()
        }
    }

    /// True for a named send whose name begins with one of `prefixes`.
    pub(super) fn has_name_in(&self, prefixes: &[&str]) -> bool {
        self.is_named && prefixes.iter().any(|prefix| self.name.starts_with(prefix))
    }
}

impl OpenJobs {
    pub(super) async fn read(scheduler: &Scheduler) -> Result<Self, Fault> {
        let journal = scheduler.node.current_journal().await?;
        let mut jobs = Vec::new();

        let mut scan = RecordScan::new(journal, sagas::PREFIX, "");
        while let Some(ScannedRecord { name, record, .. }) = scan.next::<SagaRecord>().await? {
            let command = sagas::module_move::command_of(&name);
            let incarnation = record.incarnation;
            jobs.push(OpenJob { name, command, is_saga: true, is_named: false, incarnation });
        }

        let mut scan = RecordScan::new(journal, jobs::PREFIX, "");
        while let Some(ScannedRecord { name, record, .. }) = scan.next::<SendRecord>().await? {
            // A send without a name is stored under its id.
            let is_named = name != record.id;
            let incarnation = record.incarnation;
            let command = record.command.name;
            jobs.push(OpenJob { name, command, is_saga: false, is_named, incarnation });
        }
        Ok(Self(jobs))
    }

    /// Fails if the move would put a saga and its child into different journals.
    pub(super) async fn check_children(&self, scheduler: &Scheduler) -> Result<(), Fault> {
        for job in self.0.iter().filter(|job| job.is_saga) {
            let parent = sagas::module_move::parent_of(&scheduler.commands, &job.name).await?;
            let Some(parent) = parent else { continue };

            let parent_moves = !scheduler.catalog.is_saga(&sagas::module_move::command_of(&parent));
            let child_moves = job.is_foreign(scheduler);
            if parent_moves != child_moves {
                let message = format!(
                    "cannot hand over: saga {parent} waits for its child {}, which would be in the other journal; run \
                     the release with the module, and begin no such sagas until these have ended",
                    job.name
                );
                return Err(Fault::new(FaultCode::WrongState, message).of_call());
            }
        }
        Ok(())
    }

    /// True if the name of any named send begins with `prefix`.
    pub(super) fn has_name_with(&self, prefix: &str) -> bool {
        self.0.iter().any(|job| job.has_name_in(&[prefix]))
    }

    /// The names of up to [`LISTED_MAX`] named sends that are not marked, and whose commands are imported from
    /// `application`. They stay in this journal, where `application` can neither replace nor remove them.
    pub(super) fn named_sends_to(&self, scheduler: &Scheduler, application: &str) -> Vec<String> {
        let calls_application = |job: &OpenJob| {
            let imported = scheduler.catalog.imported(&job.command);
            imported.is_some_and(|imported| imported.application == application)
        };
        let staying =
            self.0.iter().filter(|job| job.is_named && !job.is_marked() && calls_application(job));
        staying.take(LISTED_MAX).map(|job| job.name.clone()).collect()
    }

    /// Applies `change` to each chosen job. Returns how many of those jobs are sagas, and how many are sends.
    pub(super) async fn change(
        &self,
        scheduler: &Scheduler,
        is_chosen: &(dyn Fn(&OpenJob) -> bool + Sync),
        change: Move<'_>,
    ) -> Result<(usize, usize), Fault> {
        let chosen: Vec<_> = self.0.iter().filter(|job| is_chosen(job)).collect();
        for batch in chosen.chunks(BATCH) {
            let mut changes = Tasks::new();
            for job in batch {
                changes.push(Box::pin(apply(&scheduler.commands, job, change)));
            }
            while let Some(changed) = changes.next().await {
                changed?;
            }
        }

        let sagas = chosen.iter().filter(|job| job.is_saga).count();
        Ok((sagas, chosen.len() - sagas))
    }
}

/// Applies `change` to one job, and tries again if a worker has changed the job meanwhile.
async fn apply(commands: &Commands, job: &OpenJob, change: Move<'_>) -> Result<(), Fault> {
    let mut conflicts = Conflicts::default();
    loop {
        let applied = if job.is_saga {
            sagas::module_move::apply(commands, &job.name, change).await
        } else {
            jobs::module_move::apply(commands, &job.name, change).await
        };
        if !conflicts.must_repeat(applied)? {
            return Ok(());
        }
        // Catch up, so that the next try reads the write that has caused the conflict.
        commands.node.current_journal().await?;
    }
}
