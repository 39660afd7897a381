//! Lists the types with which a program reads its history, for the commands `check` and `events check`.

use std::collections::BTreeSet;

use catga_vocabulary::{EventShape, LinkedAggregate, RecordedEvent};

use super::builder::assembly::Assembly;
use crate::command::releases::catalog::Declarations;

/// What the builder of a program says about recorded events. Its handlers may use further types, which are linked.
#[non_exhaustive]
pub struct HistoryTypes {
    /// The events of its aggregates, views and subscribers.
    pub events: Vec<EventShape>,
    /// The aggregates that it names.
    pub aggregates: Vec<LinkedAggregate>,
    /// The categories that are copies of other applications.
    pub imported: BTreeSet<String>,
    /// True if it separates tenants.
    pub has_tenants: bool,
    /// The categories that all tenants may use.
    pub shared_by_tenants: BTreeSet<String>,
    /// True if an id means the same person in all tenants.
    pub person_ids_are_global: bool,
    declarations: Declarations,
}

impl HistoryTypes {
    pub(crate) fn of(assembly: &Assembly) -> Self {
        let wiring = &assembly.wiring;
        let recorded = wiring.inventory.events.values().filter(|event| !event.is_ephemeral);
        let imported = assembly.copied.categories.iter().map(|(category, _)| category.clone());
        Self {
            events: recorded.filter_map(|event| event.shape).collect(),
            aggregates: wiring.inventory.aggregates.clone(),
            imported: imported.collect(),
            has_tenants: wiring.tenants.are_separate,
            shared_by_tenants: wiring.tenants.shared.clone(),
            person_ids_are_global: assembly.person_ids_are_global,
            declarations: assembly.declarations(),
        }
    }

    /// The events and the aggregates with which the start compares the events that have no named type.
    pub fn linked(&self) -> (Vec<EventShape>, Vec<LinkedAggregate>) {
        self.declarations.linked_types()
    }

    /// True if the program declares that it no longer reads `event`.
    pub fn is_retired(&self, event: &RecordedEvent) -> bool {
        self.declarations.is_retired(&event.name, event.meta.stream.category())
    }
}

catga_vocabulary::debug_struct!(HistoryTypes, |types| events: types.events, aggregates: types.aggregates);
