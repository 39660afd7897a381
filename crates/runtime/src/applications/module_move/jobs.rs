//! All open sagas and sends of a journal, as a hand-over sees them.

use catga_core::{Fault, FaultCode};
use futures_util::StreamExt;

use crate::command::Commands;
use crate::sagas;
use crate::sagas::SagaRecord;
use crate::scheduler::conflicts::Conflicts;
use crate::scheduler::listing::{RecordScan, ScannedRecord};
use crate::scheduler::restore::{HANDED_OVER, Move};
use crate::scheduler::{Scheduler, Tasks};
use crate::sends;
use crate::sends::SendRecord;

/// The jobs that are changed at once.
const BATCH: usize = 64;

/// The most names that a report lists.
const LISTED_MAX: usize = 100;

pub(super) struct Job {
    name: String,
    command: String,
    is_saga: bool,
    /// True for a send whose name the program has chosen.
    is_named: bool,
    pub(super) incarnation: u64,
}

pub(super) struct Jobs(Vec<Job>);

impl Job {
    pub(super) fn is_handed_over(&self) -> bool {
        self.incarnation == HANDED_OVER
    }

    /// True if this program can neither run it nor call another application for it.
    pub(super) fn is_foreign(&self, scheduler: &Scheduler) -> bool {
        if self.is_saga {
            !scheduler.catalog.is_saga(&self.command)
        } else {
            scheduler.catalog.get(&self.command).is_err()
        }
    }

    pub(super) fn has_name_in(&self, prefixes: &[&str]) -> bool {
        self.is_named && prefixes.iter().any(|prefix| self.name.starts_with(prefix))
    }
}

impl Jobs {
    pub(super) async fn read(scheduler: &Scheduler) -> Result<Self, Fault> {
        let journal = scheduler.node.current_journal().await?;
        let mut jobs = Vec::new();
        let mut scan = RecordScan::new(journal, sagas::PREFIX, "");
        while let Some(ScannedRecord { name, record, .. }) = scan.next::<SagaRecord>().await? {
            let command = sagas::module_move::command_of(&name);
            let incarnation = record.incarnation;
            jobs.push(Job { name, command, is_saga: true, is_named: false, incarnation });
        }
        let mut scan = RecordScan::new(journal, sends::PREFIX, "");
        while let Some(ScannedRecord { name, record, .. }) = scan.next::<SendRecord>().await? {
            let is_named = name != record.id;
            let incarnation = record.incarnation;
            let command = record.command.name;
            jobs.push(Job { name, command, is_saga: false, is_named, incarnation });
        }
        Ok(Self(jobs))
    }

    /// Fails if a saga and its child would end up in two journals.
    pub(super) async fn check_children(&self, scheduler: &Scheduler) -> Result<(), Fault> {
        for job in self.0.iter().filter(|job| job.is_saga) {
            if let Some(parent) =
                sagas::module_move::parent_of(&scheduler.commands, &job.name).await?
                && scheduler.catalog.is_saga(&sagas::module_move::command_of(&parent))
                    == job.is_foreign(scheduler)
            {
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

    pub(super) fn has_name_with(&self, prefix: &str) -> bool {
        self.0.iter().any(|job| job.has_name_in(&[prefix]))
    }

    pub(super) fn named_sends_to(&self, scheduler: &Scheduler, application: &str) -> Vec<String> {
        let is_called = |job: &Job| {
            scheduler.catalog.imported(&job.command).is_some_and(|it| it.application == application)
        };
        let left =
            self.0.iter().filter(|job| job.is_named && !job.is_handed_over() && is_called(job));
        left.take(LISTED_MAX).map(|job| job.name.clone()).collect()
    }

    /// Changes the chosen jobs, and returns the numbers of their sagas and sends.
    pub(super) async fn change(
        &self,
        scheduler: &Scheduler,
        is_chosen: &(dyn Fn(&Job) -> bool + Sync),
        change: Move<'_>,
    ) -> Result<(usize, usize), Fault> {
        let jobs: Vec<_> = self.0.iter().filter(|job| is_chosen(job)).collect();
        for batch in jobs.chunks(BATCH) {
            let mut changes = Tasks::new();
            batch
                .iter()
                .for_each(|job| changes.push(Box::pin(apply(&scheduler.commands, job, change))));
            while changes.next().await.transpose()?.is_some() {}
        }
        let sagas = jobs.iter().filter(|job| job.is_saga).count();
        Ok((sagas, jobs.len() - sagas))
    }
}

async fn apply(commands: &Commands, job: &Job, change: Move<'_>) -> Result<(), Fault> {
    let mut conflicts = Conflicts::default();
    while conflicts.must_repeat(match job.is_saga {
        true => sagas::module_move::apply(commands, &job.name, change).await,
        false => sends::module_move::apply(commands, &job.name, change).await,
    })? {
        commands.node.current_journal().await?;
    }
    Ok(())
}
