//! Imports and exports events as JSON lines, one event in each line.
//!
//! An [`EventImport`] parses lines in the process that has the input, and submits them in batches to any node. The
//! leader checks each line against the event types of the program. It records one effect for each line, since an effect
//! has only one time and one tenant. Each effect also updates the import's progress record in the journal, which says
//! how many lines are done. So an interrupted event import can be repeated, and then continues after those lines.
//!
//! The format:
//! - [`line`](mod@line): the fields of one line.
//! - [`time`]: reads the many spellings of a time.
//! - [`event_types`]: converts between the JSON of a line and the payload of an event.
//!
//! An import, in the order of its stages:
//! - [`splitter`]: splits the input into lines.
//! - [`import`]: skips the lines that are already recorded, and collects the others into batches.
//! - [`batch`]: carries a batch to the leader, and brings back the *receipt*, which says how many lines are recorded.
//! - [`recording`]: checks the lines on the leader, and commits their effects.
//! - [`event_import_mark`]: refuses the streams that another import has written to.
//! - [`own_streams`]: on one of several shards, refuses the streams that have events from elsewhere.
//! - [`personal`]: encrypts the personal data in a line.
//!
//! [`export`] writes the history as such lines, and [`left_behind`] names what those lines lack.

mod batch;
mod event_import_mark;
mod event_types;
mod export;
#[cfg(test)]
mod fuzz;
mod import;
pub(crate) mod left_behind;
mod line;
mod own_streams;
mod personal;
mod recording;
mod splitter;
mod time;

use bytes::Bytes;
use catga_host::BoxFuture;
use catga_vocabulary::{Fault, Position};

use self::event_types::EventTypes;
pub(crate) use self::export::is_internal;
pub use self::export::{EventExport, ExportedPage};
pub use self::import::{EventImport, ImportProgress};
use self::left_behind::LeftBehind;
use crate::node::{NodeInner, unexported};
use crate::{Node, Unanswered};

/// The name of the *question* (a request from one member to another) that carries a batch to the leader.
pub(crate) const QUESTION: &str = "import-events";

/// The event types that the program has declared as *portable*, which means that they can be imported and exported.
///
/// The code of imports and exports is called through these function pointers. So a program that declares no portable
/// events links none of that code.
pub(crate) struct PortableEvents {
    pub(crate) types: EventTypes,
    /// Passes a batch from this node to the leader.
    submit: fn(&Node, Bytes) -> BoxFuture<'_, Result<Bytes, Fault>>,
    /// Records a batch that another node has passed to this one.
    answer: fn(&NodeInner, Bytes) -> BoxFuture<'_, Result<Bytes, Unanswered>>,
    /// Reads one page of an export.
    export: fn(&EventExport) -> BoxFuture<'_, Result<ExportedPage, Fault>>,
    besides_events: CountUnexported,
}

/// Counts what an export lacks that ends at a position.
type CountUnexported = fn(&Node, Option<Position>) -> BoxFuture<'_, Result<Vec<LeftBehind>, Fault>>;

impl Default for PortableEvents {
    fn default() -> Self {
        Self {
            types: EventTypes::default(),
            submit: |node, batch| Box::pin(batch::submit(node, batch)),
            answer: |node, batch| Box::pin(batch::answer(node, batch)),
            export: |export| Box::pin(export.read_page()),
            besides_events: |node, end| Box::pin(unexported::count(node, end)),
        }
    }
}

impl PortableEvents {
    /// The portable events of `node`. Fails if its program has declared none.
    fn of(node: &NodeInner) -> Result<&Self, Fault> {
        node.program.portable.as_ref().ok_or_else(|| no_portable_events(node.context.name.as_str()))
    }
}

/// A node, or a connection to one, that takes the batches of an event import.
pub trait ImportTarget: Send {
    /// Has the leader record an encoded batch, and returns the encoded receipt.
    fn submit(&mut self, batch: Bytes) -> BoxFuture<'_, Result<Bytes, Fault>>;
}

impl ImportTarget for Node {
    fn submit(&mut self, batch: Bytes) -> BoxFuture<'_, Result<Bytes, Fault>> {
        Box::pin(async {
            let portable = PortableEvents::of(&self.0)?;
            (portable.submit)(self, batch).await
        })
    }
}

/// Answers [`QUESTION`] by recording `batch`. The answer is empty if this node has no portable events.
pub(crate) fn answer(node: &NodeInner, batch: Bytes) -> BoxFuture<'_, Result<Bytes, Unanswered>> {
    match &node.program.portable {
        Some(portable) => (portable.answer)(node, batch),
        None => Box::pin(std::future::ready(Ok(Bytes::new()))),
    }
}

/// The fault for an event import or an export on a `node` whose program has declared no portable events.
fn no_portable_events(node: &str) -> Fault {
    Fault::invalid(format!(
        "{node} has no portable events; call `.portable_events::<YourAggregate>()` on the builder of each node"
    ))
}

/// Returns a fault with the code and the outcome of `fault`. Its message begins with `place`, which names a line or an
/// event, and ends with `advice`.
fn located(place: &str, fault: &Fault, advice: &str) -> Fault {
    Fault::new(fault.code(), format!("{place}: {}{advice}", fault.message()))
        .with_outcome(fault.outcome())
}
