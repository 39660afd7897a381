//! The ports of Catga's bridges to message brokers.
//!
//! An outbox publishes [`BrokerMessage`]s to a [`Destination`]. An inbox takes them from a [`Queue`], whose broker
//! remembers what was acknowledged, or from a [`Topic`], whose offsets the journal remembers. An adapter implements these
//! traits and knows nothing of the journal. The module `conformance`, behind the feature of that name, tests an adapter
//! against their contracts.

mod error;
mod finite;
mod message;
mod structured;
mod text;

mod command_table;
mod destination;
mod reading;
mod source;

mod binding;
mod memory;

#[cfg(any(test, feature = "conformance"))]
pub mod conformance;

pub use binding::Binding;
pub use command_table::{
    Acknowledge, CommandRow, CommandRows, CommandTable, Consumer, POSTGRES_COMMANDS_SQL,
    RowOptions, TableBacklog, TableHistory, WaitingRows,
};
pub use destination::{Destination, Publisher};
pub use error::{Divergence, PublishError, Unavailable};
pub use memory::{MemoryBroker, MemoryQueue, MemoryTopic};
pub use message::BrokerMessage;
pub use reading::{Bookmark, Reading, Readings, entries_of, first_bookmark};
pub use source::{Deliveries, Delivery, Entries, Entry, Queue, Source, Starts, Topic};
pub use text::{bytes_of, text_of};
