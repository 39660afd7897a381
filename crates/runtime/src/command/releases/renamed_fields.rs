//! Reports a field of stored data that a release may have renamed without declaring a past schema.
//!
//! Suppose that a recorded event has the field `note`, and its type has an optional `comment` in its place. The event
//! still decodes, but the note is lost. This is a finding and not an error, since removing one field and adding another
//! looks the same. To find such a field, the node *compares* a stored value with its type. It skips events of the
//! current version that were recorded since it started.
//!
//! Values are compared where the node reads them anyway. A separate pass over the history would not see stored
//! commands, answers and results, nor the fields within personal data.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicBool, Ordering};

use catga_core::{EventShape, Offset, RecordedEvent, Request, Reread};
use catga_journal::RecordedOutcome;
use parking_lot::Mutex;

pub(crate) use super::field_probe::Reader;
use super::field_probe::renamed_field;
use crate::base::context::NodeContext;
use crate::command::schemas::reply_since;
use crate::{Finding, FindingCode};

/// The first this many values of each type are all compared. Later values are sampled, so that a rebuild stays fast.
const COMPARED_MAX: u64 = 1000;

/// After [`COMPARED_MAX`] values of a type, one in this many is compared.
const SAMPLE_EVERY: u64 = 64;

/// Counts one more value of a type in `count`, and returns true if this value should be compared.
pub(crate) fn is_sampled(count: &mut u64) -> bool {
    *count += 1;
    *count <= COMPARED_MAX || count.is_multiple_of(SAMPLE_EVERY)
}

/// Compares recorded events with their types.
#[derive(Debug, Default)]
pub(super) struct RenamedFields {
    /// True if any type has a version above 1. Otherwise no event that was recorded since the node started needs
    /// comparing, and `check` skips such events without taking the lock.
    has_versions: AtomicBool,
    /// All event types that the node knows. The types with a version above 1 come first.
    types: Mutex<Vec<ComparedType>>,
}

/// An event type, and the counter for sampling its events.
#[derive(Debug)]
struct ComparedType {
    shape: EventShape,
    /// How many events of this type the node has read, counting only those that may stem from another release.
    read_count: u64,
}

impl RenamedFields {
    /// Adds an event type, and returns true if it is new.
    pub(super) fn add(&self, shape: EventShape) -> bool {
        let mut types = self.types.lock();
        let is_new = types.iter().all(|known| known.shape.id != shape.id);
        if is_new {
            types.push(ComparedType { shape, read_count: 0 });
            types.sort_by_key(|known| known.shape.version <= 1);
            self.has_versions.fetch_or(shape.version > 1, Ordering::Relaxed);
        }
        is_new
    }

    /// The known event types that `wants` accepts.
    pub(super) fn shapes(&self, wants: impl Fn(&EventShape) -> bool) -> Vec<EventShape> {
        self.types.lock().iter().map(|known| known.shape).filter(wants).collect()
    }

    /// Compares a sample of `events`, which must be in the journal's order. `started` is the offset at which the node
    /// started.
    ///
    /// For each event with a field that may have been renamed, calls `report` with the event, its name and a message.
    pub(super) fn check(
        &self,
        events: &[RecordedEvent],
        started: Offset,
        report: impl Fn(&RecordedEvent, &'static str, String),
    ) {
        let is_old = |event: &RecordedEvent| event.meta.position.offset <= started;
        let has_old = events.first().is_some_and(is_old);
        if !has_old && !self.has_versions.load(Ordering::Relaxed) {
            return;
        }

        // The sample is chosen under the lock, and decoded after the lock is released.
        let mut sample = Vec::new();
        for ComparedType { shape, read_count } in self.types.lock().iter_mut() {
            // If all of `events` were recorded since the node started, only those with a lower version than their type
            // need comparing. A type of version 1 has no such events. Stop at the first such type, since they are
            // sorted last.
            if !has_old && shape.version <= 1 {
                break;
            }
            let of_other_release = events.iter().filter(|event| {
                event.schema < shape.version || (event.schema == shape.version && is_old(event))
            });
            for event in of_other_release.filter(|event| *event.name == *shape.name) {
                if is_sampled(read_count) {
                    sample.push((*shape, event));
                }
            }
        }

        for (EventShape { name, reads_directly, reread, .. }, event) in sample {
            // An event that a past schema decodes is not compared. A panic while decoding is ignored here, since the
            // view or handler that reads the event reports it.
            if catch_unwind(AssertUnwindSafe(|| reads_directly(event))).unwrap_or(false)
                && let Some(why) = renamed_field(reread, &event.payload)
            {
                report(event, name, format!("`{name}` version {} {why}", event.schema));
            }
        }
    }
}

/// Returns a finding if a field of `payload` may have been renamed. `part` says which part of `command` the stored
/// `payload` is, such as "reply".
pub(crate) fn field_in_doubt(
    command: &str,
    part: &str,
    reader: Reader,
    payload: &[u8],
) -> Option<Finding> {
    let message = format!("a stored {part} of `{command}` {}", renamed_field(reader, payload)?);
    Some(FindingCode::FieldInDoubt.finding(message).with("command", command).with("part", part))
}

/// A retry of `M` gets the recorded answer `outcome`. Reports a field of that answer that may have been renamed. An
/// answer that a past schema decodes is not compared.
#[cold]
pub(crate) fn check_answer<M: Request>(node: &NodeContext, outcome: &RecordedOutcome) {
    let part = if outcome.refused { "rejection" } else { "reply" };
    let reader: Reader = if outcome.refused {
        Reread::of::<M::Format, M::Error>
    } else {
        Reread::of::<M::Format, M::Reply>
    };
    let current_since = if outcome.refused { M::VERSION } else { reply_since::<M>() };
    let handler_version = outcome.version.map_or(1, |version| version.handler);

    if (current_since..=M::VERSION).contains(&handler_version)
        && let Some(finding) = field_in_doubt(M::NAME, part, reader, &outcome.payload)
    {
        node.findings.warn(finding);
    }
}
