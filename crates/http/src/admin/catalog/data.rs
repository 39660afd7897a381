//! Lists the events and aggregates of a program: those that its builder names, those that are only linked into
//! its executable, and those that only the journal has.

use std::collections::{BTreeMap, BTreeSet};

use catga_operator_api::catalog::{Aggregate, Event, Field, Reader};
use catga_runtime::{EntryKind, Inventory, StoredCatalog};
use catga_vocabulary::{LinkedAggregate, Shape, linked_aggregates, linked_events};

/// The prefix of Catga's own streams, which are in each executable.
const RESERVED: &str = "catga.";

fn describe(aggregate: &LinkedAggregate) -> Aggregate {
    let events: BTreeSet<_> = (aggregate.events)().iter().map(|event| event.name).collect();
    let methods = aggregate.indexing.into_iter().flat_map(|indexing| indexing.methods);
    Aggregate {
        name: aggregate.category.to_owned(),
        events: events.into_iter().map(str::to_owned).collect(),
        indexes: methods.map(|method| method.name.to_owned()).collect(),
    }
}

/// All aggregates, by name. Of two with one name, that of the builder counts.
pub(super) fn aggregates(inventory: &Inventory) -> Vec<Aggregate> {
    let linked = linked_aggregates().filter(|aggregate| !aggregate.category.starts_with(RESERVED));
    let all = linked.chain(inventory.aggregates.iter().copied());
    let by_name: BTreeMap<_, _> = all.map(|aggregate| (aggregate.category, aggregate)).collect();
    by_name.values().map(describe).collect()
}

/// All events, by name.
pub(super) fn events(
    inventory: &Inventory,
    aggregates: &[Aggregate],
    stored: &StoredCatalog,
) -> Vec<Event> {
    let mut events: BTreeMap<String, Event> = BTreeMap::new();
    // A later source replaces what an earlier one has said of an event.
    let entries = stored.entries.iter().filter(|entry| entry.kind == EntryKind::Event);
    for entry in entries.filter(|entry| !entry.name.starts_with(RESERVED)) {
        let event = named(&mut events, &entry.name);
        event.category = Some(entry.category.clone());
        event.fields = fields_of(&entry.shape);
        event.stored_versions.push(entry.version);
        event.stored_versions.sort_unstable();
        event.stored_versions.dedup();
    }
    for shape in linked_events().filter(|shape| !shape.name.starts_with(RESERVED)) {
        let event = named(&mut events, shape.name);
        event.version = Some(shape.version);
        event.category = shape.categories.first().map(ToString::to_string);
        event.fields = fields_of(&shape.schema.shape());
    }
    for (name, declared) in &inventory.events {
        let event = named(&mut events, name);
        event.version = declared.version.or(event.version);
        event.category = declared.category.map(ToOwned::to_owned).or(event.category.take());
        event.is_ephemeral = declared.is_ephemeral;
        event.readers = declared.readers.iter().map(|&(kind, name)| reader(kind, name)).collect();
        if let Some(shape) = &declared.shape {
            event.fields = fields_of(&shape.schema.shape());
        }
    }
    for aggregate in aggregates {
        for name in &aggregate.events {
            let readers = &mut named(&mut events, name).readers;
            let reader = reader("aggregate", &aggregate.name);
            if !readers.contains(&reader) {
                readers.insert(0, reader);
            }
        }
    }
    events.into_values().collect()
}

fn named<'a>(events: &'a mut BTreeMap<String, Event>, name: &str) -> &'a mut Event {
    let new = || Event { name: name.to_owned(), ..Event::default() };
    events.entry(name.to_owned()).or_insert_with(new)
}

fn reader(kind: &str, name: &str) -> Reader {
    Reader { kind: kind.to_owned(), name: name.to_owned() }
}

fn fields_of(shape: &Shape) -> Vec<Field> {
    shape.fields().into_iter().map(|(name, shape)| Field { name, shape }).collect()
}
