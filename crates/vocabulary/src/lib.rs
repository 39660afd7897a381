//! The core types of Catga: messages, handlers, transactions, layers, faults and ids.
//!
//! This crate depends on no runtime, format or I/O. Programs use it through the crate `catga`; adapters and
//! tools may depend on it alone.
//!
//! Read in this order: [`Message`] and its kinds, [`Handle`] and [`Answer`], [`Tx`] and
//! [`Loaded`], [`Aggregate`], [`Projection`] and [`View`], [`Subscriber`], [`Layer`],
//! [`Service`], and last the [`Registry`], which dispatches without allocating.

mod answer;
mod cursor_cipher;
mod fault;
mod format;
mod formatting;
mod hash_key;
mod id;
mod message;
#[doc(hidden)]
pub mod page;
mod position;
mod retry;
#[doc(hidden)]
pub mod secret_fields;
mod shape;
mod stream;

mod aggregate;
mod effect;
mod event;
mod index;
mod personal;
mod projection;
pub mod saga;
mod table;
mod tenant;
mod tx;

mod context;
mod dispatch;
mod handle;
mod service;

pub use aggregate::{Aggregate, Folds, SnapshotCodec};
#[doc(hidden)]
pub use answer::FromRejection;
pub use answer::{Answer, DomainError, EncodedRejection, Failure, NoError, RejectionKind, Report};
pub use context::{
    CallSite, CallSiteScope, Context, CurrentCall, CurrentCallScope, Envelope, Grants, TraceContext,
};
#[doc(hidden)]
pub use context::{EnteredLink, NotedRead, TaskReads, TxLink, TxRead, TxReads, TxReadsOf, ViewId};
#[doc(hidden)]
pub use context::{
    HandlerScope, JobHandle, ReceiptRecord, RouteRequest, ViewSet, ViewsReadBy, key_owners,
};
#[doc(hidden)]
pub use cursor_cipher::CursorCipher;
pub use dispatch::{
    CatchPanic, Dispatch, IN_PLACE_BYTES, NO_CONTEXT, PlainDispatch, Registry, Replied, Slot,
    TypeMap, check, deliver_recorded, panic_message,
};
#[doc(hidden)]
pub use dispatch::{SideEffects, count_call, count_plain_runs, count_side_effects, within_layers};
pub use effect::{AttemptId, Condition, NewEvent};
pub use event::{
    Boundary, EventFile, EventIdentity, EventMeta, EventSample, EventShape, EventVisitor,
    FoldError, IMPORTED_TAG, RecordedEvent, StreamPlace,
};
#[doc(hidden)]
pub use fault::ErrorChain;
pub use fault::{Fault, FaultCode, FaultKind, FaultReason, FieldFault, Outcome};
pub use format::{
    AlikeVariants, DebugDigest, DebugOf, DecodeError, EncodeError, Format, Loss, NotDebug,
    ReadBack, ReadBackError, Wire, debug_redacted, encoded, read_back, read_back_encoded,
};
pub use handle::{Durable, Handle, Journalled, Plain, Scope, ScopeFor};
#[doc(hidden)]
pub use hash_key::HashKey;
#[doc(hidden)]
pub use id::IdCheck;
pub use id::{
    MessageId, NodeName, ParseTimestampError, SessionId, Timestamp, derive_uuid, payload_hash,
};
#[doc(hidden)]
pub use index::{
    AFTER_ALL_KEYS, Equality, EqualityOf, FilterValues, IndexMethod, Indexing, NotPartialEq,
    StateCodec, StoredState, TEXT_BYTES_MAX, decode_integer, encoded_key, text_prefix,
};
pub use index::{
    AnyOf, Index, IndexFilter, IndexKey, IndexPart, IndexRange, IndexValues, Integer, Text, Word,
    Words,
};
#[doc(hidden)]
pub use inventory;
pub use message::{
    Command, CommandKind, EncodedCommand, Event, FieldFaults, Kind, MadeOf, Message, Past, Query,
    QueryKind, ReadLevel, ReadPast, Request, StreamEvent, check_command_shapes, check_folded_names,
    check_shapes, count_names, join_names, next_past,
};
#[doc(inline)]
pub use page::{Page, Paged, TwoWayPaged};
pub use personal::{
    CipherError, Decryption, Person, PersonCipher, Personal, PersonalForm, UnreadFields,
    add_shard_mark, blind_index_id, is_of_blind_index, person_id, person_record, split_shard_mark,
};
pub use position::{Offset, ParsePositionError, Position};
pub use projection::{
    Checkpointed, Projection, Quarantined, StreamFormat, Streaming, View, ViewCell,
};
pub use retry::Retry;
#[doc(hidden)]
pub use service::ReturnedError;
pub use service::{
    Call, Class, Contract, ContractList, DeclaredContract, Delivery, Each, Identity, Layer, Offers,
    OnFailure, Registrar, RequestVisitor, Service, Settled, Stack, StartFrom, Subscriber,
    SubscriberError,
};
#[doc(hidden)]
pub use shape::{
    AggregateLink, Difference, DifferenceKind, EventLink, LinkedAggregate, Schema, Shape,
    linked_aggregates, linked_events,
};
#[doc(hidden)]
pub use stream::{KeyKind, KeyType, KindOf, NotAKey, check_ids, check_key, key_text};
pub use stream::{Stream, StreamKey, StreamName, Tag};
#[cfg(feature = "conformance")]
pub use table::conformance;
pub use table::{
    Cancelled, ReadRowError, ReadTable, RowSet, Rows, SqlParams, SqlValue, Statement, Table,
    TableBackend, TableCopies, TableError, TableFuture, TablePlace, TableProjection, TableQuery,
    TableStore, ToSqlValue, checked_statement, varying_sql,
};
#[doc(hidden)]
pub use tenant::{
    check_owner, check_tenant_name, needs_owner, needs_tenant, owned_name, person_needs_tenant,
    split_owner,
};
pub use tx::{
    AggregateSlice, AggregateState, AggregateType, Calendar, Due, IndexName, Loaded, Missed,
    Opened, ScheduleOptions, SendOptions, SendPolicy, Source, Staged, StagedBoundary, StagedPerson,
    StagedSend, StreamSlice, Tx, new_event,
};
#[doc(hidden)]
pub use tx::{CalendarRule, IndexCheck, StagedSchedule, read_state};
