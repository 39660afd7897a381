//! Lists the open work items (sagas and jobs) of a journal, and marks or ends those that the move of a module selects.
//! A *marked* item is reserved for the module's new application, and does not run until it is unmarked.

use catga_vocabulary::{Fault, FaultCode};
use futures_util::StreamExt;

use crate::command::Commands;
use crate::jobs;
use crate::jobs::JobRecord;
use crate::sagas;
use crate::sagas::SagaRecord;
use crate::scheduler::conflicts::Conflicts;
use crate::scheduler::listing::{RecordScan, ScannedRecord};
use crate::scheduler::restore::{HANDED_OVER, Move};
use crate::scheduler::{Scheduler, Tasks};

/// How many work items are changed concurrently.
const BATCH: usize = 64;

/// A report lists at most this many job names.
const LISTED_MAX: usize = 100;

/// A saga that has not ended, or a job that has not run.
pub(super) struct OpenItem {
    /// The key of the work item's record, without `sagas::PREFIX` or `jobs::PREFIX`.
    name: String,
    command: String,
    is_saga: bool,
    /// True for a job whose name the program has chosen.
    is_named: bool,
    /// The incarnation of the journal that may run the work item, or [`HANDED_OVER`] if the item is marked.
    pub(super) incarnation: u64,
}

/// A snapshot of all open work items of a journal.
pub(super) struct OpenItems(Vec<OpenItem>);

impl OpenItem {
    /// True if a move has marked this work item for the new application. Such an item does not run in this journal.
    pub(super) fn is_marked(&self) -> bool {
        self.incarnation == HANDED_OVER
    }

    /// True if this program can neither run the work item nor pass it on to an imported application.
    pub(super) fn is_foreign(&self, scheduler: &Scheduler) -> bool {
        if self.is_saga {
            !scheduler.catalog.is_saga(&self.command)
        } else {
            scheduler.catalog.get(&self.command).is_err()
        }
    }

    /// True for a named job whose name begins with one of `prefixes`.
    pub(super) fn has_name_in(&self, prefixes: &[&str]) -> bool {
        self.is_named && prefixes.iter().any(|prefix| self.name.starts_with(prefix))
    }
}

impl OpenItems {
    pub(super) async fn read(scheduler: &Scheduler) -> Result<Self, Fault> {
        let journal = scheduler.node.current_journal().await?;
        let mut items = Vec::new();

        let mut scan = RecordScan::new(journal, sagas::PREFIX, "");
        while let Some(ScannedRecord { name, record, .. }) = scan.next::<SagaRecord>().await? {
            let command = sagas::module_move::command_of(&name);
            let incarnation = record.incarnation;
            items.push(OpenItem { name, command, is_saga: true, is_named: false, incarnation });
        }

        let mut scan = RecordScan::new(journal, jobs::PREFIX, "");
        while let Some(ScannedRecord { name, record, .. }) = scan.next::<JobRecord>().await? {
            // A job without a name is stored under its id.
            let is_named = name != record.id;
            let incarnation = record.incarnation;
            let command = record.command.name;
            items.push(OpenItem { name, command, is_saga: false, is_named, incarnation });
        }
        Ok(Self(items))
    }

    /// Fails if the move would put a saga and its child into different journals.
    pub(super) async fn check_children(&self, scheduler: &Scheduler) -> Result<(), Fault> {
        for item in self.0.iter().filter(|item| item.is_saga) {
            let parent = sagas::module_move::parent_of(&scheduler.node, &item.name).await?;
            let Some(parent) = parent else { continue };

            let parent_moves = !scheduler.catalog.is_saga(&sagas::module_move::command_of(&parent));
            let child_moves = item.is_foreign(scheduler);
            if parent_moves != child_moves {
                let message = format!(
                    "cannot hand over: saga {parent} waits for its child {}, which would be in the other journal; run \
                     the release with the module, and begin no such sagas until these have ended",
                    item.name
                );
                return Err(Fault::new(FaultCode::WrongState, message).of_call());
            }
        }
        Ok(())
    }

    /// True if the name of any named job begins with `prefix`.
    pub(super) fn has_name_with(&self, prefix: &str) -> bool {
        self.0.iter().any(|item| item.has_name_in(&[prefix]))
    }

    /// The names of up to [`LISTED_MAX`] named jobs that are not marked, and whose commands are imported from
    /// `application`. They stay in this journal, where `application` can neither replace nor remove them.
    pub(super) fn named_sends_to(&self, scheduler: &Scheduler, application: &str) -> Vec<String> {
        let calls_application = |item: &OpenItem| {
            let imported = scheduler.catalog.imported(&item.command);
            imported.is_some_and(|imported| imported.application == application)
        };
        let staying = self
            .0
            .iter()
            .filter(|item| item.is_named && !item.is_marked() && calls_application(item));
        staying.take(LISTED_MAX).map(|item| item.name.clone()).collect()
    }

    /// Applies `change` to each chosen work item. Returns how many of those items are sagas, and how many are jobs.
    pub(super) async fn change(
        &self,
        scheduler: &Scheduler,
        is_chosen: &(dyn Fn(&OpenItem) -> bool + Sync),
        change: Move<'_>,
    ) -> Result<(usize, usize), Fault> {
        let chosen: Vec<_> = self.0.iter().filter(|item| is_chosen(item)).collect();
        for batch in chosen.chunks(BATCH) {
            let mut changes = Tasks::new();
            for item in batch {
                changes.push(Box::pin(apply(&scheduler.commands, item, change)));
            }
            while let Some(changed) = changes.next().await {
                changed?;
            }
        }

        let sagas = chosen.iter().filter(|item| item.is_saga).count();
        Ok((sagas, chosen.len() - sagas))
    }
}

/// Applies `change` to one work item, and tries again if a worker has changed the item meanwhile.
async fn apply(commands: &Commands, item: &OpenItem, change: Move<'_>) -> Result<(), Fault> {
    let mut conflicts = Conflicts::default();
    loop {
        let applied = if item.is_saga {
            sagas::module_move::apply(commands, &item.name, change).await
        } else {
            jobs::module_move::apply(commands, &item.name, change).await
        };
        if !conflicts.must_repeat(applied)? {
            return Ok(());
        }
        // Catch up, so that the next try reads the write that has caused the conflict.
        commands.node.current_journal().await?;
    }
}
