//! Reports a field that a release may have renamed without a past schema. It is no error, since a removed field and an
//! added one look the same. What was recorded in the current version since the node started is not compared.
//!
//! The values are compared where they are read anyway. A pass over the history would not see stored commands, answers
//! and results, nor the fields within personal data.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicBool, Ordering};

use catga_core::sorted::sort_by_key;
use catga_core::{EventShape, Offset, RecordedEvent, Request, Reread};
use catga_journal::RecordedOutcome;
use parking_lot::Mutex;

pub(crate) use super::field_probe::Reader;
use super::field_probe::renamed_field;
use crate::base::context::NodeContext;
use crate::command::schemas::reply_since;
use crate::{Finding, FindingCode};

/// After this many events of a type, only one in [`SAMPLED`] is compared, so that a rebuild stays fast.
const COMPARED_MAX: u64 = 1000;
const SAMPLED: u64 = 64;

/// Counts a value of a type. True if it is to be compared.
pub(crate) fn is_sampled(count: &mut u64) -> bool {
    *count += 1;
    *count <= COMPARED_MAX || count.is_multiple_of(SAMPLED)
}

/// Compares recorded events with their types.
#[derive(Debug, Default)]
pub(super) struct RenamedFields {
    /// The offset that the node had applied when it started.
    pub(super) started: Offset,
    /// True if a type has earlier versions.
    has_versions: AtomicBool,
    /// The event types, each with the number of its earlier events that the node has read. Those with earlier
    /// versions come first.
    shapes: Mutex<Vec<(EventShape, u64)>>,
}

impl RenamedFields {
    /// Returns true if the type is new.
    pub(super) fn add(&self, shape: EventShape) -> bool {
        let mut shapes = self.shapes.lock();
        let is_new = shapes.iter().all(|(known, _)| known.id != shape.id);
        if is_new {
            shapes.push((shape, 0));
            sort_by_key(&mut shapes, |(it, _)| it.version <= 1);
            self.has_versions.fetch_or(shape.version > 1, Ordering::Relaxed);
        }
        is_new
    }

    /// The event types that `wants` accepts.
    pub(super) fn shapes(&self, wants: impl Fn(&EventShape) -> bool) -> Vec<EventShape> {
        self.shapes.lock().iter().map(|(shape, _)| *shape).filter(wants).collect()
    }

    /// Calls `report` with each event in doubt, its name, and the reason. The `events` are in the journal's order.
    pub(super) fn check(
        &self,
        events: &[RecordedEvent],
        report: impl Fn(&RecordedEvent, &'static str, String),
    ) {
        let is_old = |event: &RecordedEvent| event.meta.position.offset <= self.started;
        let has_old = events.first().is_some_and(is_old);
        if !has_old && !self.has_versions.load(Ordering::Relaxed) {
            return;
        }
        let mut compared = Vec::new();
        for (shape, count) in
            self.shapes.lock().iter_mut().take_while(|(it, _)| has_old || it.version > 1)
        {
            let earlier = events.iter().filter(|it| {
                it.schema < shape.version || (it.schema == shape.version && is_old(it))
            });
            for event in earlier.filter(|it| *it.name == *shape.name) {
                if is_sampled(count) {
                    compared.push((*shape, event));
                }
            }
        }
        for (EventShape { name, reads_directly, reread, .. }, event) in compared {
            // The reader of the event reports a panic.
            if catch_unwind(AssertUnwindSafe(|| reads_directly(event))).unwrap_or(false)
                && let Some(why) = renamed_field(reread, &event.payload)
            {
                report(event, name, format!("`{name}` version {} {why}", event.schema));
            }
        }
    }
}

/// The finding about a stored `part` of `command`, such as its reply, if a field of it may have been renamed.
pub(crate) fn field_in_doubt(
    command: &str,
    part: &str,
    reader: Reader,
    payload: &[u8],
) -> Option<Finding> {
    let message = format!("a stored {part} of `{command}` {}", renamed_field(reader, payload)?);
    Some(FindingCode::FieldInDoubt.finding(message).with("command", command).with("part", part))
}

/// Compares the recorded answer that a retry gets, unless a past schema reads it.
#[cold]
pub(crate) fn check_answer<M: Request>(node: &NodeContext, outcome: &RecordedOutcome) {
    let (part, reader, since): (_, Reader, _) = match outcome.refused {
        true => ("rejection", Reread::of::<M::Format, M::Error>, M::VERSION),
        false => ("reply", Reread::of::<M::Format, M::Reply>, reply_since::<M>()),
    };
    if (since..=M::VERSION).contains(&outcome.version.map_or(1, |it| it.handler))
        && let Some(finding) = field_in_doubt(M::NAME, part, reader, &outcome.payload)
    {
        node.findings.warn(finding);
    }
}
