//! The records of the catalog. Their values are JSON.
//!
//! | key below `catga.agenda/catalog/` | value |
//! |---|---|
//! | `entry/NAME/HASH` | a [`StoredEntry`] |
//! | `release/ID` | a [`StoredRelease`] |
//! | `head` | empty. It is written with each of the others, so that one read tells whether a copy is current |

use std::cmp::Reverse;
use std::collections::BTreeMap;

use bytes::Bytes;
use catga_engine::{RecordHead, RecordWrite};
use catga_journal::Journal;
use catga_vocabulary::{
    EventShape, Fault, KeyKind, Offset, Schema, Shape, StreamName, payload_hash,
};
use serde::{Deserialize, Serialize};

use super::InboxVersion;

const PREFIX: &str = "catga.agenda/catalog/";
const ENTRIES: &str = "catga.agenda/catalog/entry/";
const RELEASES: &str = "catga.agenda/catalog/release/";
pub(super) const HEAD: &str = "catga.agenda/catalog/head";

/// How many records one read returns at most.
const PAGE: usize = 256;

pub(super) type Records = Vec<(StreamName, RecordHead)>;

/// The offset of each record that a [`StoredCatalog`] has.
pub(super) type KnownRecords = BTreeMap<StreamName, Offset>;

/// What a journal has stored, and which releases have run on it.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct StoredCatalog {
    /// Oldest first.
    pub entries: Vec<StoredEntry>,
    /// The one that has started last comes last.
    pub releases: Vec<StoredRelease>,
}

/// What a [`StoredEntry`] describes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum EntryKind {
    /// An event.
    Event,
    /// The reply of a command.
    Reply,
    /// A rejection of a command.
    Rejection,
    /// A kind that a later version of Catga has stored.
    #[serde(other)]
    Other,
}

/// One form in which the journal has values of one name.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct StoredEntry {
    /// What the values are.
    pub kind: EntryKind,
    /// The name of the event, or of the command.
    pub name: String,
    /// Its version.
    pub version: u32,
    /// The name of the event's aggregate; empty for an answer.
    #[serde(default)]
    pub category: String,
    /// The fields of the event's key; empty if they are not known.
    #[serde(default)]
    pub key: Vec<String>,
    /// For each of them `text`, `integer`, `uuid`, or nothing if that is not known.
    #[serde(default)]
    pub key_kinds: Vec<String>,
    /// The names of the event's tags.
    #[serde(default)]
    pub tags: Vec<String>,
    /// True if its aggregate had a method for the event.
    #[serde(default)]
    pub is_folded: bool,
    /// The code of a rejection.
    #[serde(default)]
    pub code: Option<String>,
    /// The variant of a rejection, if that is known.
    #[serde(default)]
    pub variant: Option<String>,
    /// True for a rejection that is more than a bare variant.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_fields: bool,
    /// The fields and variants.
    pub shape: Shape,
}

/// A release that has run on the journal.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct StoredRelease {
    /// A hash of all that it declares.
    pub id: String,
    /// Its handlers and readers, such as `handler/order.place` and `projection/totals`; sorted.
    pub parts: Vec<String>,
    /// The [`event_hash`] of each event that one of its types reads; sorted.
    pub(super) events: Vec<u32>,
    /// Those of them that its builder names.
    pub(super) named_events: Vec<u32>,
    /// The versions of the commands in its inboxes; sorted.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) inboxes: Vec<InboxVersion>,
}

/// Stands for an event's name in an aggregate, so that the record of a release with many events stays small.
pub(super) fn event_hash(name: &str, category: &str) -> u32 {
    (payload_hash([name, " ", category].concat().as_bytes()) >> 32) as u32
}

pub(super) async fn read_records(journal: &dyn Journal) -> Result<Records, Fault> {
    let mut records = Records::new();
    let mut next = Some(PREFIX.to_owned());
    while let Some(from) = next {
        let page = journal.records(PREFIX, &from, PAGE).await?;
        records.extend(page.records);
        next = page.next;
    }
    Ok(records)
}

/// The write that accompanies each other write of the catalog.
pub(super) fn head_write() -> RecordWrite {
    RecordWrite { key: StreamName::from_stored(HEAD), value: Some(Bytes::new()) }
}

fn write_of(key: StreamName, value: &impl Serialize) -> RecordWrite {
    let json = serde_json::to_vec(value).expect("the catalog has only texts, numbers and lists");
    RecordWrite { key, value: Some(json.into()) }
}

impl StoredCatalog {
    /// Reads the catalog, as far as `journal` is applied.
    ///
    /// # Errors
    /// When its records cannot be read.
    pub async fn read(journal: &dyn Journal) -> Result<Self, Fault> {
        let mut catalog = Self::default();
        if journal.time_ms().is_some() {
            catalog.add(read_records(journal).await?, &mut KnownRecords::new())?;
        }
        Ok(catalog)
    }

    /// Adds those of `records` that are not `known`, and notes them there.
    pub(super) fn add(
        &mut self,
        mut records: Records,
        known: &mut KnownRecords,
    ) -> Result<(), Fault> {
        records.sort_by_key(|(_, record)| record.offset);
        for (key, record) in records {
            let undecodable = |error: serde_json::Error| {
                Fault::internal(format!("cannot decode the record {key}: {error}"))
            };
            let known_at = known.get(&key).copied();
            if key.as_str().starts_with(ENTRIES) && known_at.is_none() {
                self.entries.push(serde_json::from_slice(&record.value).map_err(undecodable)?);
            } else if key.as_str().starts_with(RELEASES) && known_at < Some(record.offset) {
                let release: StoredRelease =
                    serde_json::from_slice(&record.value).map_err(undecodable)?;
                self.releases.retain(|earlier| earlier.id != release.id);
                self.releases.push(release);
            } else {
                continue;
            }
            known.insert(key, record.offset);
        }
        Ok(())
    }

    pub(super) fn knows(&self, release: &StoredRelease) -> bool {
        self.releases.iter().any(|recorded| recorded.id == release.id)
    }

    /// The release that `release` replaces: the last of those whose handlers and readers are most like its own.
    /// Executables with other services may share the journal, and their events are not missing from `release`.
    pub(super) fn predecessor(&self, release: &StoredRelease) -> Option<&StoredRelease> {
        let related = self.releases.iter().filter(|recorded| recorded.is_related_to(release));
        related
            .max_by_key(|recorded| (recorded.shared_parts(release), Reverse(recorded.parts.len())))
    }

    pub(super) fn events(&self) -> impl Iterator<Item = &StoredEntry> {
        self.entries.iter().filter(|entry| entry.kind == EntryKind::Event)
    }
}

impl StoredRelease {
    fn shared_parts(&self, other: &Self) -> usize {
        self.parts.iter().filter(|part| other.parts.binary_search(part).is_ok()).count()
    }

    /// True if both seem to be releases of one program.
    pub(super) fn is_related_to(&self, other: &Self) -> bool {
        self.parts == other.parts || self.shared_parts(other) > 0
    }

    pub(super) fn reads(&self, entry: &StoredEntry) -> bool {
        self.events.binary_search(&event_hash(&entry.name, &entry.category)).is_ok()
    }

    pub(super) fn names(&self, entry: &StoredEntry) -> bool {
        self.named_events.binary_search(&event_hash(&entry.name, &entry.category)).is_ok()
    }

    pub(super) fn to_write(&self) -> RecordWrite {
        write_of(StreamName::from_stored([RELEASES, &self.id].concat()), self)
    }
}

impl StoredEntry {
    /// The entry of values that `schema` has written. The fields that only events or rejections have are empty.
    pub(super) fn new(kind: EntryKind, schema: &Schema) -> Self {
        Self {
            kind,
            name: schema.name.to_owned(),
            version: schema.version,
            category: String::new(),
            key: Vec::new(),
            key_kinds: Vec::new(),
            tags: Vec::new(),
            is_folded: false,
            code: None,
            variant: None,
            has_fields: false,
            shape: schema.shape(),
        }
    }

    /// The entry of the events that have `schema`, which is the current or a past one of the type `event`.
    pub(super) fn of_event(event: &EventShape, schema: &Schema) -> Self {
        let key = (event.key_fields)();
        Self {
            category: event.categories.first().copied().unwrap_or_default().to_owned(),
            key: key.iter().map(|(field, _)| (*field).to_owned()).collect(),
            key_kinds: key.iter().map(|(_, field)| kind_name(field.kind).to_owned()).collect(),
            tags: event.tags.iter().map(|tag| (*tag).to_owned()).collect(),
            ..Self::new(EntryKind::Event, schema)
        }
    }

    pub(super) fn hash(&self) -> u64 {
        let Self { kind, name, version, category, key, key_kinds, tags, code, shape, .. } = self;
        let identity = (kind, name, version, category, key, key_kinds, tags, code, shape.id());
        payload_hash(&serde_json::to_vec(&identity).expect("it has only texts and numbers"))
    }

    pub(super) fn record_key(&self) -> StreamName {
        StreamName::from_stored(format!("{ENTRIES}{}/{:016x}", self.name, self.hash()))
    }

    pub(super) fn to_write(&self) -> RecordWrite {
        write_of(self.record_key(), self)
    }
}

/// The stored name of `kind`.
pub(super) fn kind_name(kind: KeyKind) -> &'static str {
    match kind {
        KeyKind::Text => "text",
        KeyKind::Integer => "integer",
        KeyKind::Uuid => "uuid",
        KeyKind::Unknown => "",
    }
}
