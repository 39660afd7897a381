//! Notices an upcast that has changed, which no macro can see: a view remembers as what it has read a few events.

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use catga_core::{Offset, RecordedEvent, StreamEvent, payload_hash};
use catga_journal::{Filter, Journal};
use parking_lot::Mutex;
use prost::Message;
use serde_json::Value;

/// The number of samples of each schema of an event.
const PER_SCHEMA: usize = 3;

/// The most fields of a sample. A map in an event may have any number of keys.
const FIELDS_MAX: usize = 32;

/// The hashes of the paths and of the values of the fields of an event.
type Fields = BTreeMap<u64, u64>;

/// Adds the fields of an event, if it is of one type.
pub(super) type Reader = fn(&RecordedEvent, &mut Fields);

/// One event as a view has read it. It has no payload, which may have to be forgotten.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Sample {
    #[prost(uint64, tag = "1")]
    offset: u64,
    #[prost(uint32, tag = "2")]
    index: u32,
    #[prost(btree_map = "fixed64, fixed64", tag = "3")]
    fields: Fields,
}

/// The samples of one view, as this release reads them.
#[derive(Debug)]
pub(super) struct Samples {
    readers: Vec<Reader>,
    schemas: Mutex<Vec<Schema>>,
}

#[derive(Debug)]
struct Schema {
    name: Arc<str>,
    version: u32,
    samples: Vec<Sample>,
}

impl Samples {
    pub(super) fn new(readers: Vec<Reader>) -> Self {
        Self { readers, schemas: Mutex::default() }
    }

    /// Keeps a sample of `event`, if it is one of the first of its schema.
    pub(super) fn offer(&self, event: &RecordedEvent) {
        let mut schemas = self.schemas.lock();
        let known =
            schemas.iter().position(|it| it.version == event.schema && it.name == event.name);
        let at = known.unwrap_or_else(|| {
            let (name, version) = (event.name.clone(), event.schema);
            schemas.push(Schema { name, version, samples: Vec::new() });
            schemas.len() - 1
        });
        let samples = &mut schemas[at].samples;
        if samples.len() < PER_SCHEMA && !samples.iter().any(|it| it.is_of(event)) {
            let (offset, index) = (event.meta.position.offset.0, event.meta.index);
            let fields = self.read(event).into_iter().take(FIELDS_MAX).collect();
            samples.push(Sample { offset, index, fields });
        }
    }

    pub(super) fn all(&self) -> Vec<Sample> {
        self.schemas.lock().iter().flat_map(|schema| schema.samples.clone()).collect()
    }

    /// Takes the `stored` samples again, as far as the journal has their events. Returns the name of an event in which
    /// a field has another value now. Fields that were added or removed do not count: a fold that uses one has changed.
    pub(super) async fn retake(
        &self,
        journal: &dyn Journal,
        stored: &[Sample],
    ) -> Option<Arc<str>> {
        let mut changed = None;
        for sample in stored {
            let before = Offset(sample.offset.saturating_sub(1));
            let Ok(page) = journal.page(before, &Filter::All, 1).await else { continue };
            let Some(event) = page.events.iter().find(|event| sample.is_of(event)) else {
                continue;
            };
            self.offer(event);
            let differs = |(name, value)| sample.fields.get(name).is_some_and(|it| it != value);
            if self.read(event).iter().any(differs) {
                changed = Some(event.name.clone());
            }
        }
        changed
    }

    fn read(&self, event: &RecordedEvent) -> Fields {
        let mut fields = Fields::new();
        for reader in &self.readers {
            // An upcast that panics leaves no fields to compare.
            let _ = catch_unwind(AssertUnwindSafe(|| reader(event, &mut fields)));
        }
        fields
    }
}

impl Sample {
    fn is_of(&self, event: &RecordedEvent) -> bool {
        (self.offset, self.index) == (event.meta.position.offset.0, event.meta.index)
    }
}

/// The [`Reader`] of the type `E`.
pub(super) fn read<E: StreamEvent>(event: &RecordedEvent, fields: &mut Fields) {
    if event.is::<E>()
        && let Ok(Ok(json)) = event.decode::<E>().map(serde_json::to_value)
    {
        add_fields(&json, payload_hash(E::NAME.as_bytes()), fields);
    }
}

/// Adds the values within `json`, each under the hash of its path. The items of a list share their paths, since a set
/// has no fixed order.
fn add_fields(json: &Value, path: u64, fields: &mut Fields) {
    match json {
        Value::Object(inner) => inner.iter().for_each(|(name, value)| {
            add_fields(value, path.rotate_left(1) ^ payload_hash(name.as_bytes()), fields);
        }),
        Value::Array(items) => items.iter().for_each(|item| add_fields(item, path, fields)),
        value => {
            let sum = fields.entry(path).or_default();
            *sum = sum.wrapping_add(payload_hash(value.to_string().as_bytes()));
        }
    }
}
