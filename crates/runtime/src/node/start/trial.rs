//! Tries the start on a private copy of the data, for the command `check`. It runs each stage before the launch, so no
//! handler, subscriber, job, bridge or import runs.

use std::mem::take;

use catga_vocabulary::{Fault, Offset, ReadLevel, TableError};

use super::Starting;
use crate::command::releases::catalog::StoredCatalog;
use crate::maintenance::rehearsal::rehearse;
use crate::node::history_types::HistoryTypes;
use crate::read_models::known_views::check_new;
use crate::read_models::tables;
use crate::subscribers::renames::awaited_events::foresee_pause;
use crate::{Rehearsal, StartFault};

/// What the start of a node would meet on some data.
#[derive(Debug)]
#[non_exhaustive]
pub struct Trial {
    /// The reasons for which the start would fail. A stage that fails hides the reasons of the later stages.
    pub refusals: Vec<StartFault>,
    /// The result of rehearsing the open sagas and jobs.
    pub jobs: Rehearsal,
    /// What may fail later, and what could not be checked since it is outside the copy.
    pub warnings: Vec<String>,
    /// True if the journal has a catalog, with which the start has compared the release.
    pub has_catalog: bool,
    /// The types with which the caller reads the events.
    pub history_types: HistoryTypes,
}

impl Starting {
    /// `original` is the incarnation of the journal that was copied.
    pub(in crate::node) async fn try_out(mut self, original: u64) -> Trial {
        let mut trial = Trial {
            refusals: Vec::new(),
            jobs: Rehearsal::default(),
            warnings: Vec::new(),
            has_catalog: false,
            history_types: HistoryTypes::of(&self.assembly),
        };
        if let Err(fault) = Box::pin(self.try_stages(&mut trial, original)).await {
            trial.refusals.push(StartFault::Journal(fault));
        }
        self.abandon().await;
        trial
    }

    async fn try_stages(&mut self, trial: &mut Trial, original: u64) -> Result<(), Fault> {
        let journal = self.parts.journal.clone();
        // Waits until the journal has applied everything, so that no record is missed.
        journal.head(ReadLevel::Linearizable).await?;

        let declarations = self.assembly.declarations();
        let stored = StoredCatalog::read(&*journal).await?;
        trial.has_catalog = !stored.releases.is_empty();
        trial.warnings = Box::pin(self.assembly.applications.unchecked_imports(&*journal)).await?;
        trial.warnings.extend(declarations.later_answers(&stored));
        Box::pin(self.try_outside_tables(trial, original)).await;

        match Box::pin(self.prepare()).await {
            Ok(resumed) => {
                let outdated = resumed.commands.releases.outdated();
                trial.refusals.extend(outdated.map(|fault| StartFault::Release {
                    problem: "the node would run no command, read model or job".to_owned(),
                    remedy: fault.message().to_owned(),
                }));
            }
            Err(error) => trial.refusals.extend_from_slice(error.faults()),
        }

        let catalog = take(&mut self.assembly.catalog);
        let foreign = declarations.foreign_commands(&stored);
        trial.jobs = Box::pin(rehearse(catalog, &*journal, &foreign)).await?;
        for subscription in self.assembly.subscriptions.all() {
            let pause = Box::pin(foresee_pause(subscription, &*journal)).await?;
            trial.jobs.add_result("subscriber", subscription.name(), pause.map_or(Ok(()), Err));
        }
        Ok(())
    }

    /// Keeps the start from opening the tables of a database that is not in the copy, and only reads their schemas.
    /// Only a database that can copy its tables keeps them in the data directory.
    async fn try_outside_tables(&mut self, trial: &mut Trial, original: u64) {
        let wiring = &mut self.assembly.wiring;
        let outside = wiring.table_backend.take_if(|backend| backend.copies().is_none());
        let Some(backend) = outside else { return };
        for table in &wiring.tables {
            let name = table.definition.name;
            match tables::inspect(table, &backend, &*self.host, &self.limits, original).await {
                Ok(()) => trial.warnings.push(format!(
                    "the statements and rows of the table `{name}` were not checked, since its database is outside \
                     the backup"
                )),
                Err(error @ TableError::OtherSchema) => {
                    trial.refusals.push(StartFault::Table { name, reason: error.to_string() });
                }
                Err(error) => trial.warnings.push(format!("the table `{name}` was not checked: {error}")),
            }
            let checked = check_new(&*self.parts.journal, &table.provenance, Offset::ZERO).await;
            trial.refusals.extend(checked.err());
        }
    }
}
