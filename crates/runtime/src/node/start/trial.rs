//! Tries the start on a private copy of the data, for the command `check`. It runs each stage before the launch, so no
//! handler, subscriber, job, bridge or import runs.

use std::mem::take;
use std::sync::Arc;

use catga_core::{Offset, ReadLevel};

use super::Starting;
use crate::maintenance::rehearsal::rehearse;
use crate::node::history_types::HistoryTypes;
use crate::views::known_views::check_new;
use crate::views::tables::TableState;
use crate::{Rehearsal, StartFault};

/// What the start of a node would meet on some data.
#[derive(Debug)]
#[non_exhaustive]
pub struct Trial {
    /// The reasons for which the start would fail. A stage that fails hides the reasons of the later stages.
    pub refusals: Vec<StartFault>,
    /// The result of rehearsing the open sagas and jobs.
    pub jobs: Rehearsal,
    /// A warning for each thing that could not be checked, since it is outside the copy.
    pub unchecked: Vec<String>,
    /// The types with which the caller reads the events.
    pub history_types: HistoryTypes,
}

impl Starting {
    pub(in crate::node) async fn try_out(mut self) -> Trial {
        let history_types = HistoryTypes::of(&self.assembly);
        let outside_tables = self.skip_outside_tables();
        let journal = self.parts.journal.clone();

        // Waits until the journal has applied everything, so that no record is missed.
        let head = journal.head(ReadLevel::Linearizable).await;
        let mut refusals = Vec::from_iter(head.err().map(StartFault::Journal));
        let imports = Box::pin(self.assembly.applications.unchecked_imports(&*journal)).await;
        let mut unchecked = imports.unwrap_or_else(|fault| {
            refusals.push(StartFault::Journal(fault));
            Vec::new()
        });
        for table in &outside_tables {
            let name = table.definition.name;
            unchecked.push(format!(
                "the table `{name}` was not checked, since its database is outside the backup"
            ));
            refusals.extend(check_new(&*journal, &table.provenance, Offset::ZERO).await.err());
        }
        if let Err(error) = Box::pin(self.prepare()).await {
            refusals.extend_from_slice(error.faults());
        }

        let catalog = take(&mut self.assembly.catalog);
        let jobs = Box::pin(rehearse(catalog, &*journal)).await.unwrap_or_else(|fault| {
            refusals.push(StartFault::Journal(fault));
            Rehearsal::default()
        });

        self.abandon().await;
        Trial { refusals, jobs, unchecked, history_types }
    }

    /// Keeps the start from opening the tables of a database that is not in the copy, and returns those tables. Only a
    /// database that can copy its tables keeps them in the data directory.
    fn skip_outside_tables(&mut self) -> Vec<Arc<TableState>> {
        let wiring = &mut self.assembly.wiring;
        let outside = wiring.table_backend.take_if(|backend| backend.copies().is_none());
        if outside.is_some() { wiring.tables.clone() } else { Vec::new() }
    }
}
