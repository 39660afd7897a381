//! Lists what a program declares: its handlers, the readers of its events, and its imports and exports.

use std::collections::{BTreeMap, BTreeSet};

use catga_core::{Event, EventVisitor, Kind, Request, StreamEvent, StreamPlace};

use crate::Node;

/// The declarations of one node, collected while it is built.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Inventory {
    /// The commands and queries, by name.
    pub requests: BTreeMap<&'static str, DeclaredRequest>,
    /// The events that have a reader, or are imported or exported, by name.
    pub events: BTreeMap<&'static str, DeclaredEvent>,
    /// The names of the messages and events that each import provides.
    pub imports: BTreeMap<String, BTreeSet<&'static str>>,
    /// The names of the messages and events that each caller of an export may use.
    pub exports: BTreeMap<String, BTreeSet<&'static str>>,
    /// The applications of the imported shards, by the name that they have together.
    pub shards: BTreeMap<String, Vec<String>>,
    /// The one of these applications that the node belongs to.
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
    /// `transaction`, `plain`, `saga`, `remote` or `import`.
    pub handler: &'static str,
    /// The service or the imported application; none for a handler on other nodes.
    pub owner: Option<String>,
}

/// An event, with its readers.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct DeclaredEvent {
    /// The version of its schema; none if only outboxes read it.
    pub version: Option<u32>,
    /// The category of its stream, if it declares one.
    pub category: Option<&'static str>,
    /// True if it is never recorded.
    pub is_ephemeral: bool,
    /// The kind and the name of each reader. The kind is `aggregate`, `projection`, `table`, `subscriber` or `outbox`.
    pub readers: BTreeSet<(&'static str, &'static str)>,
}

/// Adds a reader to each event that it visits.
pub(crate) struct ReaderVisitor<'a>(&'a mut Inventory, (&'static str, &'static str));

impl Inventory {
    /// The declarations of `node`.
    pub fn of(node: &Node) -> &Self {
        &node.0.program.inventory
    }

    pub(crate) fn add_request<M: Request>(&mut self, handler: &'static str, owner: Option<&str>) {
        let owner = owner.map(ToOwned::to_owned);
        let request = DeclaredRequest { kind: M::Kind::WORD, version: M::VERSION, handler, owner };
        self.requests.insert(M::NAME, request);
    }

    pub(crate) fn event(&mut self, name: &'static str) -> &mut DeclaredEvent {
        self.events.entry(name).or_default()
    }

    pub(crate) fn reader(&mut self, kind: &'static str, name: &'static str) -> ReaderVisitor<'_> {
        ReaderVisitor(self, (kind, name))
    }
}

impl ReaderVisitor<'_> {
    pub(crate) fn add<E: Event>(&mut self) {
        let event = self.0.event(E::NAME);
        (event.version, event.category) = (Some(E::VERSION), E::CATEGORIES.first().copied());
        event.is_ephemeral = E::EPHEMERAL;
        event.readers.insert(self.1);
    }
}

impl EventVisitor for ReaderVisitor<'_> {
    fn visit<E: StreamEvent>(&mut self, _place: StreamPlace) {
        self.add::<E>();
    }
}
