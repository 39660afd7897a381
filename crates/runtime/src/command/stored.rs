//! Encodes the records and events of jobs, schedules and sagas, and declares the stored types that they share.
//!
//! A stored value is one format byte, followed by a Protocol Buffers message. Protocol Buffers skips unknown fields, so
//! a field that a reader must not skip needs a format byte above [`FORMAT_MAX`].

use std::sync::Arc;

use bytes::Bytes;
use catga_journal::Journal;
use catga_vocabulary::{
    Context, EncodedCommand, Fault, FaultCode, MessageId, Offset, SessionId, StreamName,
    TraceContext,
};
use prost::Message;
use xxhash_rust::xxh3::xxh3_128;

/// The format in which values are written.
const FORMAT: u8 = 1;

/// The format of the first event of a saga that has a key for its ids. A build that skipped the key would go on with
/// other ids.
pub(crate) const FORMAT_WITH_ID_KEY: u8 = 7;

/// The format of a job that recurs. A build that skipped its calendar would run it once, and remove it.
pub(crate) const FORMAT_WITH_SCHEDULE: u8 = 8;

/// Stored jobs, first events of sagas and identities of shards may have any format up to this one. All these formats
/// have the same messages.
const FORMAT_MAX: u8 = FORMAT_WITH_SCHEDULE;

/// Encodes `value` after its format byte.
pub(crate) fn encode(value: &impl Message) -> Bytes {
    encode_in(FORMAT, value)
}

/// Encodes `value` so that a build without that `format` refuses it.
pub(crate) fn encode_in(format: u8, value: &impl Message) -> Bytes {
    let mut bytes = Vec::with_capacity(1 + value.encoded_len());
    bytes.push(format);
    // `Message::encode` would compute the length a second time, only to check the capacity.
    value.encode_raw(&mut bytes);
    bytes.into()
}

/// Decodes the value of a record, or the payload of an event. `key` is the record's key or the event's stream, and
/// serves only for the message of the fault.
pub(crate) fn decode<T: Message + Default>(key: &StreamName, value: &Bytes) -> Result<T, Fault> {
    match value.first() {
        Some(&(FORMAT..=FORMAT_MAX)) => {
            T::decode(value.slice(1..)).map_err(|error| unreadable(key, error))
        }
        Some(format) => Err(unreadable(key, format!("unknown format {format}; upgrade this node"))),
        None => Err(unreadable(key, "it is empty")),
    }
}

/// Reads and decodes the record `key`, and returns it with the offset of its last write; `None` if it does not exist.
pub(crate) async fn read<T: Message + Default>(
    journal: &dyn Journal,
    key: &StreamName,
) -> Result<Option<(Offset, T)>, Fault> {
    let Some(head) = journal.record(key).await? else { return Ok(None) };
    Ok(Some((head.offset, decode(key, &head.value)?)))
}

/// Hashes `origin` into a UUID, such as the id of a work item.
///
/// The result is not random on purpose. Work that is repeated after a restore has the same `origin`, and so gets the
/// same ids.
pub(crate) fn derived_key(origin: &str) -> String {
    uuid::Builder::from_custom_bytes(xxh3_128(origin.as_bytes()).to_be_bytes())
        .into_uuid()
        .to_string()
}

/// The fault for a stored value that cannot be decoded.
#[cold]
pub(crate) fn unreadable(key: &StreamName, why: impl std::fmt::Display) -> Fault {
    Fault::new(FaultCode::Unreadable, format!("cannot decode {key}: {why}"))
}

/// An encoded command that a work item will run.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct StoredCommand {
    #[prost(string, tag = "1")]
    pub(crate) name: String,
    /// The version of the command in the build that has encoded `payload`.
    #[prost(uint32, tag = "2")]
    pub(crate) schema: u32,
    #[prost(bytes = "bytes", tag = "3")]
    pub(crate) payload: Bytes,
}

impl From<&EncodedCommand> for StoredCommand {
    fn from(command: &EncodedCommand) -> Self {
        let EncodedCommand { name, schema, payload, .. } = command;
        Self { name: name.to_string(), schema: *schema, payload: payload.clone() }
    }
}

/// The context that a work item inherits from the call that caused it.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct StoredContext {
    #[prost(string, optional, tag = "1")]
    pub(crate) correlation: Option<String>,
    #[prost(string, optional, tag = "2")]
    pub(crate) principal: Option<String>,
    #[prost(string, optional, tag = "3")]
    pub(crate) tenant: Option<String>,
    /// The trace context, in the form of the W3C header of this name.
    #[prost(string, optional, tag = "4")]
    traceparent: Option<String>,
    /// This and `cause_sequence` form the message id of the call that caused the work item. Zero if the item has no
    /// cause.
    #[prost(uint64, tag = "5")]
    cause_session: u64,
    #[prost(uint64, tag = "6")]
    cause_sequence: u64,
    #[prost(string, optional, tag = "7")]
    tracestate: Option<String>,
    /// The wall time of the schedule's occurrence for which the work item runs; otherwise zero.
    #[prost(uint64, tag = "8")]
    pub(crate) occurrence_ms: u64,
}

impl StoredContext {
    /// Keeps what a work item inherits from `context`. `cause` is the message id of the call that creates the item.
    pub(crate) fn new(context: &Context, cause: MessageId) -> Self {
        let text = |text: &Option<Arc<str>>| text.as_deref().map(str::to_owned);
        Self {
            correlation: text(&context.correlation),
            principal: text(&context.principal),
            tenant: text(&context.tenant),
            traceparent: context.trace.map(TraceContext::to_traceparent),
            cause_session: cause.session.0,
            cause_sequence: cause.sequence,
            tracestate: text(&context.trace_state),
            occurrence_ms: context.occurrence_ms,
        }
    }

    /// The context in which the work item's command runs.
    pub(crate) fn to_context(&self) -> Context {
        let text = |text: &Option<String>| text.as_deref().map(Arc::from);
        let mut context = Context::default();
        context.correlation = text(&self.correlation);
        context.principal = text(&self.principal);
        context.tenant = text(&self.tenant);
        context.trace = self.traceparent.as_deref().and_then(TraceContext::parse);
        context.trace_state = text(&self.tracestate);
        context.occurrence_ms = self.occurrence_ms;

        let cause = MessageId::new(SessionId(self.cause_session), self.cause_sequence);
        context.causation = (self.cause_session != 0).then_some(cause);
        context
    }
}
