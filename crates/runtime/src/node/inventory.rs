//! Lists what a program declares: its handlers, the readers of its events, its timed work, and its imports and exports.
//!
//! The builder fills the [`Inventory`] while it adds the services. The dashboard shows it as the catalog of the
//! program.

use std::collections::{BTreeMap, BTreeSet};

use catga_vocabulary::{
    Aggregate, Event, EventShape, EventVisitor, Fault, Kind, LinkedAggregate, Request, StreamEvent,
    StreamPlace,
};

use crate::Node;
use crate::jobs::schedules::CheckedSchedule;
use crate::leases::singleton::Singleton;

/// The declarations of one node, collected while it is built.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Inventory {
    /// The commands and queries, by name.
    pub requests: BTreeMap<&'static str, DeclaredRequest>,
    /// The events that have a reader, or are imported or exported, by name.
    pub events: BTreeMap<&'static str, DeclaredEvent>,
    /// The aggregates that the builder names.
    pub aggregates: Vec<LinkedAggregate>,
    /// The schedules, by name.
    pub schedules: BTreeMap<String, DeclaredSchedule>,
    /// The names of the singletons.
    pub singletons: BTreeSet<String>,
    /// For each imported application, the names of the messages and events that it provides.
    pub imports: BTreeMap<String, BTreeSet<&'static str>>,
    /// For each application that may call this one, the names of the messages and events that it may use.
    pub exports: BTreeMap<String, BTreeSet<&'static str>>,
    /// Maps the name of each imported group of shards to the applications in that group.
    pub shards: BTreeMap<String, Vec<String>>,
    /// The application of this node, if that application is one of those shards.
    pub shard: Option<String>,
}

/// A command or a query, with its handler.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct DeclaredRequest {
    /// `command` or `query`.
    pub kind: &'static str,
    /// The version of its schema.
    pub version: u32,
    /// The kind of its handler: `transaction`, `plain`, `saga`, `remote` or `import`.
    pub handler: &'static str,
    /// The service or the imported application that handles it; `None` for a handler on other nodes.
    pub owner: Option<String>,
}

/// An event, with its readers.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct DeclaredEvent {
    /// The version of its schema; `None` if only outboxes read it.
    pub version: Option<u32>,
    /// The category of its stream, if it declares one.
    pub category: Option<&'static str>,
    /// Its type, if an aggregate, a view or a subscriber reads it.
    pub shape: Option<EventShape>,
    /// True if it is never recorded.
    pub is_ephemeral: bool,
    /// The kind and the name of each reader. The kind is `aggregate`, `projection`, `table`, `subscriber` or `outbox`.
    pub readers: BTreeSet<(&'static str, &'static str)>,
}

/// A schedule.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct DeclaredSchedule {
    /// Its cron expression and time zone.
    pub cron: String,
    /// The name of the command that it sends.
    pub command: &'static str,
}

/// Adds one reader, such as a projection, to the `readers` of each event type that it visits.
pub(crate) struct ReaderVisitor<'a> {
    inventory: &'a mut Inventory,
    /// The kind of the reader, as in [`DeclaredEvent::readers`].
    kind: &'static str,
    name: &'static str,
}

impl Inventory {
    /// The declarations of `node`.
    pub fn of(node: &Node) -> &Self {
        &node.0.program.inventory
    }

    /// The name of each unique or blind index that `node` declares or its journal has, and whether the index is unique.
    ///
    /// # Errors
    /// When the journal cannot be read.
    pub async fn indexes(node: &Node) -> Result<BTreeSet<(String, bool)>, Fault> {
        node.0.commands.indexes.all().await
    }

    /// Adds the aggregate `A`, as a reader of its events.
    pub(crate) fn add_aggregate<A: Aggregate>(&mut self) {
        A::visit_events(&mut self.reader("aggregate", A::CATEGORY));
        let aggregate = LinkedAggregate::of::<A>();
        if self.aggregates.iter().all(|known| known.id != aggregate.id) {
            self.aggregates.push(aggregate);
        }
    }

    pub(crate) fn add_timed_work(
        &mut self,
        schedules: &[CheckedSchedule],
        singletons: &[Singleton],
    ) {
        for schedule in schedules {
            let cron = schedule.cron_text().to_owned();
            let declared = DeclaredSchedule { cron, command: schedule.command };
            self.schedules.insert(schedule.name.clone(), declared);
        }
        self.singletons.extend(singletons.iter().map(|singleton| singleton.name.clone()));
    }

    /// Adds the command or query `M`. [`DeclaredRequest`] explains `handler` and `owner`.
    pub(crate) fn add_request<M: Request>(&mut self, handler: &'static str, owner: Option<&str>) {
        let owner = owner.map(ToOwned::to_owned);
        let request = DeclaredRequest { kind: M::Kind::WORD, version: M::VERSION, handler, owner };
        self.requests.insert(M::NAME, request);
    }

    /// The entry of the event `name`, which is created if it is missing.
    pub(crate) fn event(&mut self, name: &'static str) -> &mut DeclaredEvent {
        self.events.entry(name).or_default()
    }

    /// Returns a visitor that registers the reader `name` with the events that it reads.
    pub(crate) fn reader(&mut self, kind: &'static str, name: &'static str) -> ReaderVisitor<'_> {
        ReaderVisitor { inventory: self, kind, name }
    }
}

impl ReaderVisitor<'_> {
    /// Notes that the reader reads the event `E`.
    pub(crate) fn add<E: Event>(&mut self) {
        let event = self.inventory.event(E::NAME);
        event.version = Some(E::VERSION);
        event.category = E::CATEGORIES.first().copied();
        event.shape = Some(EventShape::of::<E>());
        event.is_ephemeral = E::EPHEMERAL;
        event.readers.insert((self.kind, self.name));
    }
}

impl EventVisitor for ReaderVisitor<'_> {
    fn visit<E: StreamEvent>(&mut self, _place: StreamPlace) {
        self.add::<E>();
    }
}
