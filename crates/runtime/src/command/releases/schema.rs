use catga_core::{Event, EventVisitor, StreamEvent, StreamPlace};
use prost::Message;

/// The search for past schemas goes this many versions above the current version.
const PAST_VERSIONS_ABOVE: u32 = 64;

/// The search also covers the versions below this. It cannot try all versions, since a version may be a date.
const PAST_VERSIONS_MAX: u32 = 1024;

/// The event types of a node, and the commands that may record them.
#[derive(Clone, PartialEq, Eq, Message)]
pub(crate) struct Release {
    #[prost(message, repeated, tag = "1")]
    pub(super) schemas: Vec<Schema>,
    /// The commands whose handlers take a `Tx`.
    #[prost(string, repeated, tag = "2")]
    pub(super) commands: Vec<String>,
}

impl Release {
    pub(crate) fn has_commands_of(&self, other: &Self) -> bool {
        self.commands == other.commands
    }
}

/// An event type. It is written with this name and version, and also reads lower versions.
#[derive(Clone, PartialEq, Eq, Message)]
pub(super) struct Schema {
    #[prost(string, tag = "1")]
    pub(super) name: String,
    #[prost(uint32, tag = "2")]
    pub(super) version: u32,
    /// The former names and versions that it also reads.
    #[prost(message, repeated, tag = "3")]
    pub(super) past: Vec<PastSchema>,
}

#[derive(Clone, PartialEq, Eq, Message)]
pub(super) struct PastSchema {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(uint32, tag = "2")]
    version: u32,
}

/// Collects the event types of a node.
#[derive(Debug, Default)]
pub(crate) struct EventSchemas(Vec<Schema>);

impl EventSchemas {
    pub(crate) fn add<E: Event>(&mut self) {
        if !E::EPHEMERAL {
            let is_past = |name: &str, version| E::past(name, version).is_some();
            self.insert(E::NAME, E::VERSION, E::NAMES, &is_past);
        }
    }

    /// Not generic, so that it is compiled once.
    fn insert(
        &mut self,
        name: &str,
        version: u32,
        names: &[&str],
        is_past: &dyn Fn(&str, u32) -> bool,
    ) {
        let mut past = Vec::new();
        let top = version.saturating_add(PAST_VERSIONS_ABOVE);
        // The first name is the current one.
        for name in names.iter().skip(1) {
            let versions = (0..PAST_VERSIONS_MAX).chain(version.max(PAST_VERSIONS_MAX)..=top);
            for version in versions.filter(|version| is_past(name, *version)) {
                push_new(&mut past, PastSchema { name: (*name).to_owned(), version });
            }
        }
        push_new(&mut self.0, Schema { name: name.to_owned(), version, past });
    }

    pub(crate) fn release(&self, commands: Vec<String>) -> Release {
        Release { schemas: self.0.clone(), commands }
    }
}

impl EventVisitor for EventSchemas {
    fn visit<E: StreamEvent>(&mut self, _place: StreamPlace) {
        self.add::<E>();
    }
}

fn push_new<T: PartialEq>(all: &mut Vec<T>, item: T) {
    if !all.contains(&item) {
        all.push(item);
    }
}

impl Release {
    /// The type of this release that `newer` replaces, if this release cannot read `newer`.
    pub(super) fn misses(&self, newer: &Schema) -> Option<&Schema> {
        if self.schemas.iter().any(|own| own.reads(&newer.name, newer.version)) {
            return None;
        }
        self.schemas.iter().find(|own| own.name == newer.name || newer.succeeds(own))
    }

    /// True if this release can run any command of `other`, or `other` has no commands.
    pub(super) fn stands_in_for(&self, other: &Self) -> bool {
        other.commands.is_empty() || other.commands.iter().any(|it| self.commands.contains(it))
    }
}

impl Schema {
    /// True if a former release may have another type for these events.
    pub(super) fn is_changed(&self) -> bool {
        self.version > 1 || !self.past.is_empty()
    }

    pub(super) fn is(&self, name: &str, version: u32) -> bool {
        self.version == version && self.name == name
    }

    pub(super) fn is_among(&self, all: &[Self]) -> bool {
        all.iter().any(|other| other.is(&self.name, self.version))
    }

    fn reads(&self, name: &str, version: u32) -> bool {
        (self.name == name && version <= self.version)
            || self.past.iter().any(|past| past.name == name && past.version == version)
    }

    /// True if `former` has been renamed to this, or split into it.
    fn succeeds(&self, former: &Self) -> bool {
        self.past.iter().any(|past| past.name == former.name && past.version >= former.version)
    }
}

catga_core::format_by!(Display for Schema, |it, f| write!(f, "`{}` version {}", it.name, it.version));
