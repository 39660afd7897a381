//! Imports and exports events. JSON lines go in and effects come out, and the reverse.
//!
//! An [`EventImport`] parses lines in the process that has the input, and submits them in batches to any node. The
//! leader checks them against the types of the program. It records one effect for each line, since an effect has one
//! time and one tenant. Each effect also moves the record of its import, by which a repeated import continues.

mod batch;
mod event_types;
mod export;
#[cfg(test)]
mod fuzz;
mod import;
mod line;
mod personal;
mod recording;
mod splitter;
mod time;

use bytes::Bytes;
use catga_core::Fault;
use catga_host::BoxFuture;

use self::event_types::EventTypes;
pub use self::export::{EventExport, ExportedPage};
pub use self::import::{EventImport, ImportProgress};
use crate::node::NodeInner;
use crate::{Node, Unanswered};

/// The question that carries a batch to the leader. Without a body, it asks whether a build knows imported events.
pub(crate) const QUESTION: &str = "import-events";

/// The declared types. The functions are pointers, so that a program without such types links none of them.
pub(crate) struct PortableEvents {
    pub(crate) types: EventTypes,
    submit: fn(&Node, Bytes) -> BoxFuture<'_, Result<Bytes, Fault>>,
    answer: fn(&NodeInner, Bytes) -> BoxFuture<'_, Result<Bytes, Unanswered>>,
    export: fn(&EventExport) -> BoxFuture<'_, Result<ExportedPage, Fault>>,
}

impl Default for PortableEvents {
    fn default() -> Self {
        Self {
            types: EventTypes::default(),
            submit: |node, batch| Box::pin(batch::submit(node, batch)),
            answer: |node, batch| Box::pin(batch::answer(node, batch)),
            export: |export| Box::pin(export.read_page()),
        }
    }
}

impl PortableEvents {
    fn of(node: &NodeInner) -> Result<&Self, Fault> {
        node.portable.as_ref().ok_or_else(|| undeclared(node.context.name.as_str()))
    }
}

/// A node, or a connection to one, that takes the batches of an import.
pub trait ImportTarget: Send {
    /// Returns the encoded receipt for an encoded batch.
    fn submit(&mut self, batch: Bytes) -> BoxFuture<'_, Result<Bytes, Fault>>;
}

impl ImportTarget for Node {
    fn submit(&mut self, batch: Bytes) -> BoxFuture<'_, Result<Bytes, Fault>> {
        Box::pin(async { (PortableEvents::of(&self.0)?.submit)(self, batch).await })
    }
}

/// Answers [`QUESTION`]. The answer is empty if the node has no portable events.
pub(crate) fn answer(node: &NodeInner, batch: Bytes) -> BoxFuture<'_, Result<Bytes, Unanswered>> {
    match &node.portable {
        Some(portable) if !batch.is_empty() => (portable.answer)(node, batch),
        _ => Box::pin(std::future::ready(Ok(Bytes::new()))),
    }
}

fn undeclared(node: &str) -> Fault {
    Fault::invalid(format!(
        "{node} has no portable events; call `.portable_events::<YourAggregate>()` on the builder of each node"
    ))
}

/// A fault with the code of `fault`, for the line or the event at `place`.
fn located(place: &str, fault: &Fault, advice: &str) -> Fault {
    Fault::new(fault.code(), format!("{place}: {}{advice}", fault.message()))
        .with_outcome(fault.outcome())
}
