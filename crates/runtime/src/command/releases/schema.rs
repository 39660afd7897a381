//! Describes a release to its peers: the event schemas that it writes and reads, and the commands that it handles.
//!
//! Nodes compare these descriptions to find out whether one of them writes an event that another cannot read. For
//! example, a release with `order.placed` version 2 *misses* the schema `order.placed` version 3.

use catga_vocabulary::{Event, EventVisitor, StreamEvent, StreamPlace};
use prost::Message;

/// The search for an event's past schemas tries this many versions above the current one. A release may declare the
/// next version as a past schema, so that it can read that version before any node writes it.
const PAST_VERSIONS_ABOVE: u32 = 64;

/// The search also tries all versions below this number. It cannot try every version below the current one, since a
/// version may be a date such as 20250131.
const PAST_VERSIONS_MAX: u32 = 1024;

/// The event types of a node, and the commands that may record them.
#[derive(Clone, PartialEq, Eq, Message)]
pub(crate) struct Release {
    #[prost(message, repeated, tag = "1")]
    pub(super) schemas: Vec<Schema>,
    /// The names of the commands whose handlers take a `Tx`.
    #[prost(string, repeated, tag = "2")]
    pub(super) commands: Vec<String>,
}

/// An event type. It writes events with this name and version, and also reads the lower versions of this name.
#[derive(Clone, PartialEq, Eq, Message)]
pub(super) struct Schema {
    #[prost(string, tag = "1")]
    pub(super) name: String,
    #[prost(uint32, tag = "2")]
    pub(super) version: u32,
    /// The other names and versions that the type can read, because it declares them as past schemas.
    #[prost(message, repeated, tag = "3")]
    pub(super) past: Vec<PastSchema>,
}

/// A name and a version that an event type reads, but does not write.
#[derive(Clone, PartialEq, Eq, Message)]
pub(super) struct PastSchema {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(uint32, tag = "2")]
    version: u32,
}

/// Collects the event types of a node while the node is built.
#[derive(Debug, Default)]
pub(crate) struct EventSchemas(Vec<Schema>);

impl EventSchemas {
    /// Adds the event type `E`, unless it is ephemeral and so never reaches the journal.
    pub(crate) fn add<E: Event>(&mut self) {
        if !E::EPHEMERAL {
            let is_past = |name: &str, version| E::past(name, version).is_some();
            self.insert(E::NAME, E::VERSION, E::NAMES, &is_past);
        }
    }

    /// Adds an event type. An event cannot list its past schemas, so they are found by asking `is_past` for each of its
    /// `names` and each likely version.
    ///
    /// This function is not generic, so that it is compiled only once.
    fn insert(
        &mut self,
        name: &str,
        version: u32,
        names: &[&str],
        is_past: &dyn Fn(&str, u32) -> bool,
    ) {
        let mut past = Vec::new();
        let highest = version.saturating_add(PAST_VERSIONS_ABOVE);
        // The first name is the current one. The others are those of the past schemas.
        for past_name in names.iter().skip(1) {
            let candidates = (0..PAST_VERSIONS_MAX).chain(version.max(PAST_VERSIONS_MAX)..=highest);
            for version in candidates.filter(|candidate| is_past(past_name, *candidate)) {
                push_new(&mut past, PastSchema { name: (*past_name).to_owned(), version });
            }
        }
        push_new(&mut self.0, Schema { name: name.to_owned(), version, past });
    }

    /// Describes the release that has these event types, and handles `commands`.
    pub(crate) fn release(&self, commands: Vec<String>) -> Release {
        Release { schemas: self.0.clone(), commands }
    }
}

impl EventVisitor for EventSchemas {
    fn visit<E: StreamEvent>(&mut self, _place: StreamPlace) {
        self.add::<E>();
    }
}

/// Appends `item`, unless `all` already contains it.
fn push_new<T: PartialEq>(all: &mut Vec<T>, item: T) {
    if !all.contains(&item) {
        all.push(item);
    }
}

impl Release {
    /// True if both releases handle exactly the same commands.
    pub(crate) fn has_commands_of(&self, other: &Self) -> bool {
        self.commands == other.commands
    }

    /// If this release knows the event but cannot read its schema `newer`, returns the older schema that it has.
    ///
    /// `None` if this release can read `newer`, and also if it does not know the event at all.
    pub(super) fn misses(&self, newer: &Schema) -> Option<&Schema> {
        if self.schemas.iter().any(|own| own.reads(&newer.name, newer.version)) {
            return None;
        }
        self.schemas.iter().find(|own| own.name == newer.name || newer.succeeds(own))
    }

    /// True if this release can run at least one command of `other`, or `other` has no commands.
    pub(super) fn stands_in_for(&self, other: &Self) -> bool {
        other.commands.is_empty() || other.commands.iter().any(|name| self.commands.contains(name))
    }
}

impl Schema {
    /// True if the event has a version above 1 or a past schema, so that an older release may be unable to read it.
    pub(super) fn is_changed(&self) -> bool {
        self.version > 1 || !self.past.is_empty()
    }

    pub(super) fn is(&self, name: &str, version: u32) -> bool {
        self.version == version && self.name == name
    }

    /// True if one of `all` has the name and the version of this schema. Past schemas are not compared.
    pub(super) fn is_among(&self, all: &[Self]) -> bool {
        all.iter().any(|other| other.is(&self.name, self.version))
    }

    /// True if this type can decode an event that was recorded with `name` and `version`.
    fn reads(&self, name: &str, version: u32) -> bool {
        (self.name == name && version <= self.version)
            || self.past.iter().any(|past| past.name == name && past.version == version)
    }

    /// True if this event replaces `former`: `former` was renamed to it, or was split into several events including it.
    fn succeeds(&self, former: &Self) -> bool {
        self.past.iter().any(|past| past.name == former.name && past.version >= former.version)
    }
}

catga_vocabulary::format_by!(Display for Schema, |schema, f| {
    write!(f, "`{}` version {}", schema.name, schema.version)
});
