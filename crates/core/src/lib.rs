//! The core types of Catga: messages, handlers, transactions, layers, faults and ids.
//!
//! This crate depends on no runtime, format or I/O. Programs use it through the crate `catga`; adapters and
//! tools may depend on it alone.
//!
//! Read in this order: [`Message`] and its kinds, [`Handle`] and [`Answer`], [`Tx`] and
//! [`Loaded`], [`Aggregate`], [`Projection`] and [`View`], [`Subscriber`], [`Layer`],
//! [`Service`], and last the [`Registry`], which dispatches without allocating.

mod id;
mod position;
mod report;

mod contract;
mod digest;
mod encoded;
mod encoded_command;
mod format;
mod message;
mod past;
mod read_back;
mod stream;
mod value_hash;

mod answer;
mod check;
mod fault;

mod aggregate;
mod boundary;
mod due;
mod effect;
mod event;
mod event_file;
mod event_visitor;
mod personal;
mod projection;
pub mod saga;
mod snapshot;
mod table;
mod tx;

mod call_site;
mod context;
mod current_call;
mod grants;
mod handle;
mod layer;
mod service;
mod subscriber;

mod dispatch;
mod lazy;
mod map_panic;
mod panics;
mod registry;
mod side_effects;
mod slot;

pub use aggregate::{Aggregate, Folds};
pub use answer::{Answer, DomainError, Failure, NoError, RejectionKind};
pub use boundary::Boundary;
pub use call_site::{CallSite, CallSiteScope};
pub use check::FieldFaults;
pub use context::{Context, Envelope, TraceContext};
pub use contract::{Contract, ContractList, Offers};
pub use current_call::{CurrentCall, CurrentCallScope};
pub use dispatch::{
    Dispatch, NO_CONTEXT, PlainDispatch, Replied, check, deliver_recorded, handler_panicked,
};
pub use due::Due;
pub use effect::{AttemptId, Condition, NewEvent};
pub use encoded::encoded;
pub use encoded_command::EncodedCommand;
pub use event::{EventMeta, FoldError, RecordedEvent};
pub use event_file::{EventFile, EventSample};
pub use event_visitor::{EventVisitor, StreamPlace};
pub use fault::{Fault, FaultCode, FaultKind, FieldFault, Outcome};
pub use format::{DecodeError, EncodeError, Format, Wire};
pub use grants::Grants;
pub use handle::{Durable, Handle, Journalled, Plain, Scope, ScopeFor};
pub use id::{
    MessageId, NodeName, ParseTimestampError, SessionId, Timestamp, derive_uuid, payload_hash,
};
pub use layer::{Call, Class, Identity, Layer, Settled, Stack};
pub use message::{
    Command, CommandKind, Event, Kind, Message, Query, QueryKind, ReadLevel, Request, StreamEvent,
};
pub use panics::{CatchPanic, panic_message};
pub use past::{
    MadeOf, Past, ReadPast, check_command_shapes, check_shapes, count_names, join_names,
};
pub use personal::{
    CipherError, Decryption, Person, PersonCipher, Personal, person_id, person_record,
};
pub use position::{Offset, ParsePositionError, Position};
pub use projection::{Checkpointed, Projection, Quarantined, View, ViewCell};
pub use read_back::{ReadBack, ReadBackError, read_back, read_back_encoded};
pub use registry::{Registry, TypeMap};
pub use report::Report;
pub use service::{Registrar, Service};
#[doc(hidden)]
pub use side_effects::{count_call, count_side_effects};
pub use slot::{IN_PLACE_BYTES, Slot};
pub use snapshot::SnapshotCodec;
pub use stream::{Stream, StreamKey, StreamName, Tag};
pub use subscriber::{Delivery, Each, OnFailure, StartFrom, Subscriber, SubscriberError};
#[cfg(feature = "conformance")]
pub use table::conformance;
pub use table::{
    Cancelled, ReadRowError, ReadTable, RowSet, Rows, SqlParams, SqlValue, Statement, Table,
    TableBackend, TableError, TableFuture, TablePlace, TableProjection, TableQuery, TableStore,
    ToSqlValue, checked_statement,
};
pub use tx::{
    AggregateSlice, AggregateState, AggregateType, Loaded, Opened, SendOptions, Source, Staged,
    StagedBoundary, StagedPerson, StagedSend, StreamSlice, Tx, new_event,
};
pub use value_hash::has_unordered_data;
