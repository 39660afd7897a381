//! All open sagas and sends of a journal, as a hand-over sees them.

use catga_core::{Fault, FaultCode};
use futures_util::future::try_join_all;

use crate::command::catalog::Handler;
use crate::jobs::agenda::Agenda;
use crate::jobs::agenda::conflicts::Conflicts;
use crate::jobs::agenda::listing::{RecordScan, ScannedRecord};
use crate::jobs::agenda::restore::HANDED_OVER;
use crate::jobs::saga::{self, SagaRecord};
use crate::jobs::sends::{self, SendRecord};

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

fn has_saga(agenda: &Agenda, command: &str) -> bool {
    agenda.catalog.get(command).is_ok_and(|it| matches!(it.handler, Handler::Saga(_)))
}

impl Job {
    /// True if this program can neither run it nor call another application for it.
    pub(super) fn is_foreign(&self, agenda: &Agenda) -> bool {
        if self.is_saga {
            !has_saga(agenda, &self.command)
        } else {
            agenda.catalog.get(&self.command).is_err()
        }
    }

    pub(super) fn has_name_in(&self, prefixes: &[&str]) -> bool {
        self.is_named && prefixes.iter().any(|prefix| self.name.starts_with(prefix))
    }
}

impl Jobs {
    pub(super) async fn read(agenda: &Agenda) -> Result<Self, Fault> {
        let (journal, mut jobs) = (agenda.commands.node.current_journal().await?, Vec::new());
        let mut scan = RecordScan::new(journal, saga::PREFIX, "");
        while let Some(ScannedRecord { name, record, .. }) = scan.next::<SagaRecord>().await? {
            let (command, incarnation) = (saga::moving::command_of(&name), record.incarnation);
            jobs.push(Job { name, command, is_saga: true, is_named: false, incarnation });
        }
        let mut scan = RecordScan::new(journal, sends::PREFIX, "");
        while let Some(ScannedRecord { name, record, .. }) = scan.next::<SendRecord>().await? {
            let (is_named, incarnation) = (name != record.id, record.incarnation);
            jobs.push(Job {
                name,
                command: record.command.name,
                is_saga: false,
                is_named,
                incarnation,
            });
        }
        Ok(Self(jobs))
    }

    /// Fails if a saga and its child would end up in two journals.
    pub(super) async fn check_children(&self, agenda: &Agenda) -> Result<(), Fault> {
        for job in self.0.iter().filter(|job| job.is_saga) {
            if let Some(parent) = saga::moving::parent_of(&agenda.commands, &job.name).await?
                && has_saga(agenda, &saga::moving::command_of(&parent)) == job.is_foreign(agenda)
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

    pub(super) async fn set_incarnation(
        &self,
        agenda: &Agenda,
        is_chosen: impl Fn(&Job) -> bool,
        incarnation: (u64, &str),
    ) -> Result<(), Fault> {
        self.change(agenda, self.chosen(is_chosen), &Change::Incarnation(incarnation)).await
    }

    /// Ends the chosen jobs here, since `application` runs them. Returns the numbers of sagas and of sends.
    pub(super) async fn end(
        &self,
        agenda: &Agenda,
        is_chosen: impl Fn(&Job) -> bool,
        application: &str,
    ) -> Result<(usize, usize), Fault> {
        let (jobs, message) =
            (self.chosen(is_chosen), format!("the saga goes on in `{application}`; ask there"));
        let (sagas, all) = (jobs.iter().filter(|job| job.is_saga).count(), jobs.len());
        self.change(agenda, jobs, &Change::End(Fault::new(FaultCode::InDoubt, message))).await?;
        Ok((sagas, all - sagas))
    }

    pub(super) fn has_name_with(&self, prefix: &str) -> bool {
        self.0.iter().any(|job| job.has_name_in(&[prefix]))
    }

    pub(super) fn named_sends_to(&self, agenda: &Agenda, application: &str) -> Vec<String> {
        let is_called = |job: &Job| {
            let handler = agenda.catalog.get(&job.command).map(|it| &it.handler);
            matches!(handler, Ok(Handler::Imported(it)) if it.application == application)
        };
        let left = self
            .0
            .iter()
            .filter(|job| job.is_named && job.incarnation != HANDED_OVER && is_called(job));
        left.take(LISTED_MAX).map(|job| job.name.clone()).collect()
    }

    fn chosen(&self, is_chosen: impl Fn(&Job) -> bool) -> Vec<&Job> {
        self.0.iter().filter(|job| is_chosen(job)).collect()
    }

    async fn change(
        &self,
        agenda: &Agenda,
        jobs: Vec<&Job>,
        change: &Change<'_>,
    ) -> Result<(), Fault> {
        for batch in jobs.chunks(BATCH) {
            let mut changes = Vec::new();
            batch.iter().for_each(|job| changes.push(change.apply(agenda, job)));
            try_join_all(changes).await?;
        }
        Ok(())
    }
}

enum Change<'a> {
    /// With the application that gets the module.
    Incarnation((u64, &'a str)),
    /// With the answer of a saga.
    End(Fault),
}

impl Change<'_> {
    async fn apply(&self, agenda: &Agenda, job: &Job) -> Result<(), Fault> {
        let (commands, name, mut conflicts) = (&*agenda.commands, &job.name, Conflicts::default());
        loop {
            let applied = match (self, job.is_saga) {
                (Self::Incarnation(it), true) => {
                    saga::moving::set_incarnation(commands, name, *it).await
                }
                (Self::Incarnation(it), false) => {
                    sends::moving::set_incarnation(commands, name, *it).await
                }
                (Self::End(answer), true) => {
                    saga::moving::end(commands, name, answer.clone()).await
                }
                (Self::End(_), false) => sends::moving::remove(commands, name).await,
            };
            if !conflicts.must_repeat(applied)? {
                return Ok(());
            }
            commands.node.current_journal().await?;
        }
    }
}
