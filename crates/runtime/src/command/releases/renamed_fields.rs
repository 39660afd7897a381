//! Finds a field that a new version of an event may have renamed without a past schema. It is no error, since a removed
//! field and an added one look the same.

use std::panic::{AssertUnwindSafe, catch_unwind};

use catga_core::{EventShape, RecordedEvent};
use parking_lot::Mutex;
use serde_json::Value;

use crate::base::payload_json::payload_json;

/// After this many events of a type, only one in [`SAMPLED`] is compared: each is decoded three more times.
const COMPARED_MAX: u64 = 1000;
const SAMPLED: u64 = 64;

/// The event types with earlier versions, each with the number of such events that the node has read.
#[derive(Debug, Default)]
pub(super) struct RenamedFields(Mutex<Vec<(EventShape, u64)>>);

impl RenamedFields {
    pub(super) fn add(&self, shape: EventShape) {
        let mut shapes = self.0.lock();
        if shape.version > 1 && shapes.iter().all(|(known, _)| known.id != shape.id) {
            shapes.push((shape, 0));
        }
    }

    /// Calls `report` with each event in doubt, its name, and the reason.
    pub(super) fn check(
        &self,
        events: &[RecordedEvent],
        report: impl Fn(&RecordedEvent, &'static str, String),
    ) {
        let mut compared = Vec::new();
        for (shape, count) in self.0.lock().iter_mut() {
            for event in
                events.iter().filter(|it| it.schema < shape.version && *it.name == *shape.name)
            {
                *count += 1;
                if *count <= COMPARED_MAX || count.is_multiple_of(SAMPLED) {
                    compared.push((*shape, event));
                }
            }
        }
        for (shape, event) in compared {
            // The reader of the event reports a panic.
            if let Ok(Some(reason)) = catch_unwind(AssertUnwindSafe(|| compare(&shape, event))) {
                report(event, shape.name, reason);
            }
        }
    }
}

fn compare(shape: &EventShape, event: &RecordedEvent) -> Option<String> {
    let (read, recorded) = (payload_json(&(shape.reencode)(event)?), payload_json(&event.payload));
    let (unread, missing) = renamed(&recorded, &read, (shape.fields)())?;
    Some(format!(
        "`{}` version {} has the field `{unread}`, which version {} does not read, and lacks `{missing}`; add a past \
         schema that says whether the field was renamed",
        shape.name, event.schema, shape.version
    ))
}

/// A field of `recorded` whose value is not `read`, and one beside it that is missing.
fn renamed<'a>(
    recorded: &'a Value,
    read: &'a Value,
    declared: &[&'a str],
) -> Option<(&'a str, &'a str)> {
    if let (Value::Array(recorded), Value::Array(read)) = (recorded, read) {
        // A set is read in another order, so an item must differ from all.
        let differs =
            |item| read.iter().try_fold(None, |_, it| renamed(item, it, &[]).map(Some))?;
        return recorded.iter().take(16).find_map(differs);
    }
    let lacks = |value: &Value, name: &str| value.is_object() && value.get(name).is_none();
    // The value of an alias is read under another name.
    let is_moved =
        |value: &Value| fields(read).any(|(name, it)| it == value && lacks(recorded, name));
    let unread = fields(recorded).find(|&(name, value)| {
        !value.is_null() && !declared.contains(&name) && lacks(read, name) && !is_moved(value)
    });
    let mut names = fields(read).map(|it| it.0).chain(declared.iter().copied());
    let here = unread.and_then(|(unread, _)| Some((unread, names.find(|it| lacks(recorded, it))?)));
    here.or_else(|| fields(recorded).find_map(|(name, value)| renamed(value, read.get(name)?, &[])))
}

/// The fields of a struct. A map with more than 256 entries is data.
fn fields(value: &Value) -> impl Iterator<Item = (&str, &Value)> {
    let entries = value.as_object().filter(|it| it.len() <= 256).into_iter().flatten();
    entries.map(|(name, value)| (name.as_str(), value))
}
