//! Notices changes that no macro can see: a view remembers as what it has read a few events, and what it made of them.

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use bytes::Bytes;
use catga_core::{Offset, RecordedEvent, StreamEvent, payload_hash};
use catga_journal::{Filter, Journal};
use parking_lot::Mutex;
use prost::Message;
use serde_json::Value;

use super::Proof;
use super::trials::{self, Outcomes, Trial};

/// The number of samples of each schema of an event.
const PER_SCHEMA: usize = 5;

/// How many of them stay. Newer events replace the others, since the first ones may be forgotten.
const KEPT: usize = 3;

/// The most events of a schema between two samples.
const INTERVAL_MAX: u64 = 16_384;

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
    trial: Trial,
    /// True if the folds have no state, so that the trials fold the samples.
    pub(super) are_tried: bool,
    schemas: Mutex<Vec<Schema>>,
    /// The samples of the last proof, and their outcomes.
    tried: Mutex<(Vec<Sample>, Outcomes)>,
}

#[derive(Debug)]
struct Schema {
    name: Arc<str>,
    version: u32,
    offered: u64,
    /// With their events, if they are tried.
    samples: Vec<(Sample, Option<RecordedEvent>)>,
}

impl Samples {
    pub(super) fn new(readers: Vec<Reader>, (trial, are_tried): (Trial, bool)) -> Self {
        Self { readers, trial, are_tried, schemas: Mutex::default(), tried: Mutex::default() }
    }

    /// Keeps a sample of `event`, if it is one of the first of its schema or the next one is due.
    pub(super) fn offer(&self, event: &RecordedEvent) {
        let mut schemas = self.schemas.lock();
        let known =
            schemas.iter().position(|it| it.version == event.schema && it.name == event.name);
        let at = known.unwrap_or_else(|| {
            let (name, version) = (event.name.clone(), event.schema);
            schemas.push(Schema { name, version, offered: 0, samples: Vec::new() });
            schemas.len() - 1
        });
        let Schema { offered, samples, .. } = &mut schemas[at];
        *offered += 1;
        let is_due = offered.is_power_of_two() || offered.is_multiple_of(INTERVAL_MAX);
        if (samples.len() < PER_SCHEMA || is_due) && !samples.iter().any(|(it, _)| it.is_of(event))
        {
            if samples.len() == PER_SCHEMA {
                samples.remove(KEPT);
            }
            let (offset, index) = (event.meta.position.offset.0, event.meta.index);
            let fields = self.read(event).into_iter().take(FIELDS_MAX).collect();
            // Copied, since it may be a part of a large buffer.
            let payload = self.are_tried.then(|| Bytes::copy_from_slice(&event.payload));
            let event = payload.map(|payload| RecordedEvent { payload, ..event.clone() });
            samples.push((Sample { offset, index, fields }, event));
        }
    }

    /// `first` has the first events of a projection.
    pub(super) fn all(&self, first: Option<&[RecordedEvent]>) -> (Vec<Sample>, Outcomes) {
        let (mut tried, schemas) = (self.tried.lock(), self.schemas.lock());
        let all = || schemas.iter().flat_map(|schema| &schema.samples);
        if first.is_some() || !all().map(|(sample, _)| sample).eq(&tried.0) {
            let (samples, events): (_, Vec<_>) = all().cloned().unzip();
            drop(schemas);
            let events: Vec<_> = events.into_iter().flatten().collect();
            *tried =
                (samples, trials::outcomes(self.trial, &trials::inputs(first, &events), &tried.1));
        }
        tried.clone()
    }

    /// Takes the samples of `proof` again, as far as the journal has their events, and says what has changed. Fields
    /// that were added or removed do not count: a fold that uses one has changed.
    ///
    /// The text has a hash of the new result, so that the next change is another doubt.
    pub(super) async fn retake(
        &self,
        journal: &dyn Journal,
        proof: &Proof,
        first: Option<&[RecordedEvent]>,
    ) -> Option<String> {
        let (mut changed, mut events) = (None, Vec::new());
        for sample in &proof.samples {
            let before = Offset(sample.offset.saturating_sub(1));
            let Ok(page) = journal.page(before, &Filter::All, 1).await else { continue };
            let Some(event) = page.events.iter().find(|event| sample.is_of(event)) else {
                continue;
            };
            self.offer(event);
            events.push(event.clone());
            let mut fields = self.read(event);
            fields.retain(|path, value| sample.fields.get(path).is_some_and(|it| it != value));
            if changed.is_none() && !fields.is_empty() {
                let hash = payload_hash(&Sample { fields, ..*sample }.encode_to_vec());
                changed = Some((format!("the upcast or the decoding of `{}`", event.name), hash));
            }
        }
        let (what, hash) = changed.or_else(|| {
            let hash =
                trials::change(self.trial, &trials::inputs(first, &events), &proof.outcomes)?;
            Some(("what its folds make of earlier events".to_owned(), hash))
        })?;
        Some(format!("{what} has changed (result {hash:016x})"))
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
