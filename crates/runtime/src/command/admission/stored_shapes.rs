//! Recognizes the retry of a command to which a release has added a field with a default other than `None`.
//!
//! The new field changes the hash of the payload. The hash cannot skip default values, since `false` is the default of
//! one field and a choice in another. So the first keyed command of each shape stores that shape in the record
//! `catga.agenda/command/NAME/ID`. A retry is then also compared without the fields that a stored shape lacks.

use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use catga_engine::{Effect, RecordWrite};
use catga_journal::Journal;
use catga_vocabulary::{DifferenceKind, Fault, Format, Schema, Shape, StreamName, encoded};
use futures_util::FutureExt;
use rmpv::Value;

/// How many records one read of the journal returns at most.
const PAGE_LEN: usize = 64;

fn prefix_of(command: &str) -> String {
    format!("catga.agenda/command/{command}/")
}

/// Adds the record of a command's shape to its effects, until the journal has it.
pub(crate) struct ShapeMark {
    schema: Schema,
    /// True once this process has stopped looking for the record, normally because it has found it.
    is_settled: AtomicBool,
}

impl ShapeMark {
    pub(crate) const fn new(schema: Schema) -> Self {
        Self { schema, is_settled: AtomicBool::new(false) }
    }

    #[inline]
    pub(crate) fn add_to(&self, journal: &dyn Journal, effect: &mut Effect) {
        if !self.is_settled.load(Ordering::Relaxed) {
            self.add_unless_recorded(journal, effect);
        }
    }

    #[cold]
    fn add_unless_recorded(&self, journal: &dyn Journal, effect: &mut Effect) {
        let shape = self.schema.shape();
        let key =
            StreamName::from_stored(format!("{}{:016x}", prefix_of(self.schema.name), shape.id()));
        // A journal with a local replica reads a record without waiting, so one poll is enough.
        let is_missing = matches!(journal.record(&key).now_or_never(), Some(Ok(None)));
        if is_missing && let Ok(json) = serde_json::to_vec(&shape) {
            // `is_settled` stays false, since this effect may fail to commit.
            effect.records.push(RecordWrite { key, value: Some(json.into()) });
        } else {
            self.is_settled.store(true, Ordering::Relaxed);
        }
    }
}

/// The shapes in which `command` has recorded keys.
pub(super) async fn stored_shapes(
    journal: &dyn Journal,
    command: &str,
) -> Result<Vec<Shape>, Fault> {
    let prefix = prefix_of(command);
    let mut shapes = Vec::new();
    // A journal that has no `time_ms` does not support `records`.
    let mut next = journal.time_ms().is_some().then(|| prefix.clone());
    while let Some(from) = next {
        let page = journal.records(&prefix, &from, PAGE_LEN).await?;
        let values = page.records.iter().map(|(_key, record)| &record.value);
        shapes.extend(values.filter_map(|json| serde_json::from_slice::<Shape>(json).ok()));
        next = page.next;
    }
    Ok(shapes)
}

/// `payload`, which has the shape `own`, without the fields that the `stored` shape lacks. `None` if `stored` has all.
pub(crate) fn in_stored_shape<F: Format>(
    payload: &[u8],
    own: &Shape,
    stored: &Shape,
) -> Option<Bytes> {
    let mut added = stored.differences(own, &[]);
    added.retain(|field| {
        matches!(field.kind, DifferenceKind::FieldGone | DifferenceKind::FieldRenamed)
    });
    if added.is_empty() {
        return None;
    }
    let mut value = F::decode::<Value>(payload).ok()?;
    for field in &added {
        remove_field(&mut value, &field.path);
    }
    encoded::<F, _>(&value).ok()
}

/// Removes the field with a `path` such as `lines.note` from `value`.
fn remove_field(value: &mut Value, path: &str) {
    let fields = match value {
        Value::Array(items) => return items.iter_mut().for_each(|item| remove_field(item, path)),
        Value::Map(fields) => fields,
        _ => return,
    };
    let Some((name, rest)) = path.split_once('.') else {
        return fields.retain(|(name, _field)| name.as_str() != Some(path));
    };
    if let Some((_name, field)) = fields.iter_mut().find(|(key, _field)| key.as_str() == Some(name))
    {
        remove_field(field, rest);
    } else if fields.iter().any(|(_key, field)| field.as_str() == Some(name)) {
        // The segment is a variant of an enum with a `tag`, whose fields are beside that tag.
        remove_field(value, rest);
    }
}
