use catga_monitor::EffectJob;
use catga_runtime::{Node, payload_json_in};
use catga_vocabulary::{Offset, RecordedEvent, StreamName, TraceContext};
use serde::Serialize;
use serde_json::Value;

use super::difference::Change;
use super::origins::Origins;

/// A page of recorded events.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema), schema(as = HistoryPage))]
#[serde(rename_all = "camelCase")]
pub(super) struct EventList {
    /// The events.
    pub(super) events: Vec<Event>,
    /// The query string of the next page, relative to the request URL. On the last page, it points to future events.
    #[cfg_attr(test, schema(example = "?limit=100&after=1a2b-0-ff"))]
    pub(super) next: String,
    /// False if there are no more events yet. If few events match, a page may be empty although more follow.
    pub(super) has_more: bool,
}

/// The events that one command recorded.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema), schema(as = HistoryEffect))]
pub(super) struct Effect {
    /// Their position in the journal.
    pub(super) position: String,
    /// The events, in order.
    pub(super) events: Vec<Event>,
}

/// A recorded event. Its payload is decoded without its type: bytes are hexadecimal, unless they are a UUID.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema), schema(as = HistoryEvent))]
#[serde(rename_all = "camelCase")]
pub(super) struct Event {
    /// The position of the command's events in the journal.
    pub(super) position: String,
    /// The number of this event among them, from 0.
    index: u32,
    /// The stream.
    #[cfg_attr(test, schema(example = "order/17"))]
    stream: String,
    /// The version in the stream, from 1.
    version: u64,
    /// The name of the event.
    #[cfg_attr(test, schema(example = "order.placed"))]
    name: String,
    /// The version of its schema.
    schema: u32,
    /// The time of the command, by the clock of the node that received it.
    at: String,
    /// The tags.
    tags: Vec<String>,
    /// The payload.
    data: Value,
    /// The id of the command.
    message_id: String,
    /// The correlation id of the command.
    #[serde(skip_serializing_if = "Option::is_none")]
    correlation: Option<String>,
    /// The message that caused the command.
    #[serde(skip_serializing_if = "Option::is_none")]
    causation: Option<String>,
    /// The caller of the command, or the one on whose behalf `job` has run it.
    #[serde(skip_serializing_if = "Option::is_none")]
    principal: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    job: Option<EffectJob>,
    /// The tenant of the command.
    #[serde(skip_serializing_if = "Option::is_none")]
    tenant: Option<String>,
    /// The W3C trace context of the command.
    #[serde(skip_serializing_if = "Option::is_none")]
    traceparent: Option<String>,
}

/// Describes events. It keeps the offset and the job of the last effect, which may have many events.
#[derive(Default)]
pub(super) struct EventViews(Offset, Option<EffectJob>);

impl EventViews {
    pub(super) async fn of(&mut self, node: &Node, event: &RecordedEvent) -> Event {
        let offset = event.meta.position.offset;
        if self.0 != offset {
            *self = Self(offset, EffectJob::at(node, offset).await);
        }
        let data = match node.sagas().decode(event) {
            Some(of_saga) => of_saga.json,
            None => payload_json_in(None, &event.payload),
        };
        let meta = &event.meta;
        Event {
            position: meta.position.to_string(),
            index: meta.index,
            stream: meta.stream.to_string(),
            version: meta.version,
            name: event.name.to_string(),
            schema: event.schema,
            at: meta.at.to_string(),
            tags: event.tags.iter().map(ToString::to_string).collect(),
            data,
            message_id: meta.message_id.to_string(),
            correlation: meta.correlation.as_deref().map(str::to_owned),
            causation: meta.causation.map(|id| id.to_string()),
            principal: meta.principal.as_deref().map(str::to_owned),
            job: self.1.clone(),
            tenant: meta.tenant.as_deref().map(str::to_owned),
            traceparent: meta.trace.map(TraceContext::to_traceparent),
        }
    }
}

/// A state that an aggregate had.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema), schema(as = HistoryState))]
pub(super) struct PastState {
    /// The stream of the aggregate.
    #[cfg_attr(test, schema(example = "order/17"))]
    stream: String,
    /// The last event in the state.
    #[serde(flatten)]
    version: StateVersion,
    /// The serialized state.
    state: Value,
    /// Present with `origins=true`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) origins: Option<Origins>,
}

impl PastState {
    pub(super) fn new(stream: &StreamName, past: catga_runtime::PastState<Value>) -> Self {
        let version = StateVersion::of(&past);
        Self { stream: stream.to_string(), version, state: past.state, origins: None }
    }
}

/// The last event in a state.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema), schema(as = HistoryStateVersion))]
pub(super) struct StateVersion {
    /// Its version in the stream.
    version: u64,
    /// Its position in the journal.
    position: String,
    /// Its time.
    at: String,
}

impl StateVersion {
    pub(super) fn of(past: &catga_runtime::PastState<Value>) -> Self {
        let position = past.position.to_string();
        let at = past.at.to_string();
        Self { version: past.version, position, at }
    }
}

/// The differences between two states of an aggregate.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema), schema(as = HistoryStateChanges))]
pub(super) struct StateChanges {
    /// The stream of the aggregate.
    #[cfg_attr(test, schema(example = "order/17"))]
    pub(super) stream: String,
    /// The first state; null before the first event.
    pub(super) from: Option<StateVersion>,
    /// The second state.
    pub(super) to: StateVersion,
    /// The values that differ.
    pub(super) changes: Vec<Change>,
}
